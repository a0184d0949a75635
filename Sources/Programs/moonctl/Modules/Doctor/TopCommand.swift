import ArgumentParser
import CMoonraftTerminal
import Glibc
import Moonraft
import MoonraftAdminWire

/// `top`: what the cluster is doing now. A live view on a terminal, a single snapshot otherwise.
struct TopCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "top",
        abstract: "Shows members, requests, space, lag and who causes the load, and keeps the view up to date.",
        discussion: """
            EXAMPLES:
              # Watch the cluster; q ends it
              moonctl top
              # Who has moved the most bytes in the last hour?
              moonctl top --once --hour --by bytes
              # One view, for a log or a script
              moonctl top --once
              moonctl top --once -o json
            """)

    private static let shortestInterval = Duration.milliseconds(200)

    @Flag(help: "Print one view and exit, as without a terminal.") var once = false
    @Option(help: "Time between two updates of the live view. (default: 2s)", transform: GoDuration.parse)
    var interval = Duration.seconds(2)
    @Option(help: "What ranks users, addresses, prefixes and plugins.") var by = LoadReport.Measure.requests
    @Flag(help: "Show the load of the last hour, instead of the last ten seconds.") var hour = false
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        let session = try Session(self, printing: TopReport.self)
        let interval = max(Self.shortestInterval, interval)
        let client = DiagnosisClient(session.options, endpoints: session.endpoints)
        let first: Moonraftpb_DiagnoseResponse
        do { first = try await client.diagnose(.init()) } catch { throw CommandError(.error, Self.explain(error)) }
        guard !once, session.options.format == .simple, Screen.isPossible else {
            return try session.print(TopReport(first, measure: by, isOfHour: hour))
        }
        let probe = DiagnosisProbe(first)
        probe.follow(client, interval: interval)
        await watch(probe, session, interval)
    }

    private static func explain(_ error: CallError) -> String {
        if error.mayLackQuorum { return "no member responds: \(error.clientText)" }
        guard error.code == .unimplemented || error.code == .permissionDenied else { return error.clientText }
        return
            "\(error.clientText). top is for the administrators of a Moonraft cluster; try `moonctl endpoint status --cluster`"
    }

    private func watch(_ probe: DiagnosisProbe, _ session: Session, _ interval: Duration) async {
        guard let screen = Screen() else { return }
        let context = session.options.context.map { "   context \($0.name)" } ?? ""
        var shown = ContinuousClock.now - interval
        var size = screen.size
        var measure = by
        var isOfHour = hour
        while true {
            let now = ContinuousClock.now
            let isResized = screen.size != size
            if now - shown >= interval || isResized {
                shown = now
                size = screen.size
                var lines: [String] =
                    switch probe.latest {
                    case .success(let diagnosis):
                        TopReport(diagnosis, measure: measure, isOfHour: isOfHour).lines(.output)
                    case .failure(let error): [Palette.output.paint(Columns.line(Self.explain(error)), .red)]
                    }
                lines.insert(
                    Palette.output.paint("moonctl top\(context)   q: quit   b: rank by   h: now or last hour", .faint),
                    at: 0)
                if size.rows > 1, lines.count > size.rows {
                    let hidden = lines.count - Int(size.rows) + 1
                    lines =
                        lines.dropLast(hidden) + [
                            Palette.output.paint("\(hidden) more lines: moonctl top --once", .faint)
                        ]
                }
                screen.draw(lines)
            }
            switch await screen.key(within: .milliseconds(100)) {
            case "q", "Q", "\u{4}": return
            case "b": measure = measure.next
            case "h": isOfHour.toggle()
            default: continue
            }
            shown -= interval
        }
    }
}

/// The whole terminal, until this value ends.
final class Screen {
    struct Size: Equatable {
        var columns: Int32 = 80
        var rows: Int32 = 24
    }

    static var isPossible: Bool {
        isatty(STDIN_FILENO) == 1 && isatty(STDOUT_FILENO) == 1 && environment("TERM") != "dumb"
    }

    init?() { if moonraft_screen_take() != 0 { return nil } }

    deinit { moonraft_screen_release() }

    var size: Size {
        var size = Size()
        _ = moonraft_terminal_size(STDOUT_FILENO, &size.columns, &size.rows)
        return size
    }

    /// Replaces everything on the screen, without a moment in which it is empty. Cuts what does not fit.
    func draw(_ lines: [String]) {
        let size = size
        var text = Palette.output.code("H")
        for (row, line) in lines.prefix(Int(size.rows)).enumerated() {
            // Erased first: after a full line, some terminals would erase its last character.
            text += (row > 0 ? "\n" : "") + Palette.output.code("K") + Self.cut(line, to: Int(size.columns))
        }
        var output = Output()
        output.text(text + Palette.output.code("J"))
        output.flush()
    }

    /// The beginning of a line that has colours. Their codes take no room.
    static func cut(_ line: String, to width: Int) -> String {
        var result = ""
        var room = width
        var isCode = false
        for character in line {
            if character == "\u{1B}" { isCode = true }
            if isCode {
                result.append(character)
                if character.isLetter { isCode = false }
            } else if room > 0 {
                result.append(character)
                room -= 1
            }
        }
        return result
    }

    /// The next key, or nil if none was pressed within this time.
    func key(within timeout: Duration) async -> Character? {
        var descriptor = pollfd(fd: STDIN_FILENO, events: Int16(POLLIN), revents: 0)
        if poll(&descriptor, 1, 0) == 0 {
            try? await Task.sleep(for: timeout)
            if poll(&descriptor, 1, 0) <= 0 { return nil }
        }
        var byte: UInt8 = 0
        // A terminal that is gone counts as quitting.
        return read(STDIN_FILENO, &byte, 1) == 1 ? Character(Unicode.Scalar(byte)) : "q"
    }
}
