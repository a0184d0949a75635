import ArgumentParser
import FoundationEssentials
import Moonraft
import MoonraftCommandKit
import MoonraftGoText
import MoonraftWire

/// `watch`: prints events as they arrive, or runs a program for each one, until the server ends the watch.
///
/// After a lost connection it reconnects and continues after the last printed revision.
struct WatchCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "watch", abstract: "Watches events on keys or prefixes.",
        discussion: """
            EXAMPLES:
              # Every change below config/
              moonctl watch --prefix config/
              # Also those since revision 120
              moonctl watch --prefix config/ --rev=120
              # Run a program for each
              moonctl watch config/color -- systemctl reload nginx
            """)

    @Argument(help: "The key, the prefix, or the first key of the range.") var key: RawArgument?
    @Argument(help: "The first key after the range.") var rangeEnd: RawArgument?
    @Argument(parsing: .postTerminator, help: "A program to run for each event.") var program: [RawArgument] = []
    @Flag(help: "Watch all keys with this prefix.") var prefix = false
    @Flag(help: "Get the previous key-value pair before the event happens.") var prevKv = false
    @Flag(help: "Get periodic watch progress notifications from the server.") var progressNotify = false
    @Option(help: "Revision to start watching.", transform: GoNumber.integer) var rev: Int64 = 0
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        let words = try keys()
        if prefix, words.count > 1 {
            throw .badArguments("`range_end` and `--prefix` are mutually exclusive")
        }
        let span = try KeySpan(words, prefix: prefix, fromKey: false)
        var request = Etcdserverpb_WatchCreateRequest()
        request.key = span.key
        request.rangeEnd = span.end
        request.startRevision = rev
        request.prevKv = prevKv
        request.progressNotify = progressNotify
        let session = try Session(self, printing: Etcdserverpb_WatchResponse.self)
        try await session.authenticate()
        try await WatchPrinter(program: program.map(\.bytes), session: session).follow(request)
    }

    /// The key and the range end, from the arguments or the environment.
    private func keys() throws(CommandError) -> [[UInt8]] {
        let start = Self.variable("WATCH_KEY")
        let end = Self.variable("WATCH_RANGE_END")
        if let start {
            if key != nil { throw .badArguments("bad number of arguments (found conflicting environment key)") }
            return [start, end].compactMap { $0.map { Array($0.utf8) } }
        }
        if let end {
            throw .badArguments("ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END=\(GoText.quote(end))")
        }
        if key == nil { throw .badArguments("bad number of arguments") }
        return [key, rangeEnd].compactMap { $0?.bytes }
    }

    private static func variable(_ name: String) -> String? {
        environment("MOONCTL_" + name) ?? environment("ETCDCTL_" + name)
    }
}

/// Prints the responses of one watch.
private struct WatchPrinter {
    let program: [[UInt8]]
    let session: Session

    /// Never returns without an error, because a watch only ends with one.
    func follow(_ request: Etcdserverpb_WatchCreateRequest) async throws(CommandError) {
        var loop = WatchLoop(session.channel, request)
        var hasConnected = false
        var hasWarned = false
        do {
            try await loop.run { update in
                switch update {
                case .connected:
                    hasConnected = true
                    hasWarned = false
                case .response(let response): try await show(response)
                case .disconnected(let error):
                    if error.origin == .tls, !hasConnected { throw CommandError(.error, error.message) }
                    guard error.origin != .sent || !hasConnected, !hasWarned else { return }
                    session.warn("Warning: \(error.clientText)")
                    hasWarned = true
                }
            }
        } catch let end as WatchLoop.Canceled {
            let error = canceled(Self.reason(end.response))
            try session.print(end.response)
            throw error
        } catch {
            throw error as? CommandError ?? canceled(CommandError(error).message ?? "")
        }
    }

    private func show(_ response: Etcdserverpb_WatchResponse) async throws(CommandError) {
        if response.events.isEmpty, !session.options.format.isReadable {
            session.line("progress notify: \(response.header.revision)")
        }
        try session.print(response)
        for event in response.events { try await execute(event, revision: response.header.revision) }
    }

    private func canceled(_ reason: String) -> CommandError {
        session.warn("watch was canceled (\(reason))")
        return CommandError(.interrupted, "watch is canceled by the server")
    }

    private static func reason(_ response: Etcdserverpb_WatchResponse) -> String {
        if response.compactRevision != 0 {
            return "etcdserver: mvcc: required revision has been compacted"
        }
        if response.cancelReason.isEmpty {
            return "etcdserver: mvcc: required revision is a future revision"
        }
        // If the watch was rejected before it began, the message is only the server's reason.
        if response.created { return response.cancelReason }
        return CallError(.failedPrecondition, response.cancelReason).clientText
    }

    private func execute(_ event: Mvccpb_Event, revision: Int64) async throws(CommandError) {
        if program.isEmpty { return }
        let variables = [
            "ETCD_WATCH_REVISION=\(revision)",
            "ETCD_WATCH_EVENT_TYPE=\(GoText.quote(event.type.text))",
            "ETCD_WATCH_KEY=\(GoText.quote(event.kv.key))",
            "ETCD_WATCH_VALUE=\(GoText.quote(event.kv.value))",
        ]
        if let failure = await ChildProcess.run(program, adding: variables) {
            let words = program.map { GoText.quote($0) }.joined(separator: " ")
            session.warn("command [\(words)] error (\(failure.reason))")
            throw CommandError(.error, nil)
        }
    }
}
