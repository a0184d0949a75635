import ArgumentParser
import Moonraft
import MoonraftCommandKit
import MoonraftMetrics
import MoonraftProgress
import MoonraftWire

/// `alarm list | disarm`.
struct AlarmCommands: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "alarm", abstract: "Alarm related commands.", subcommands: [Disarm.self, List.self])

    struct List: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "Lists all alarms.",
            discussion: """
                EXAMPLES:
                  # The active alarms
                  moonctl alarm list
                """)

        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let session = try Session(self, printing: Etcdserverpb_AlarmResponse.self)
            try session.print(try await alarms(session))
        }
    }

    /// Disarms each active alarm and prints it.
    struct Disarm: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "disarm", abstract: "Disarms all alarms.",
            discussion: """
                EXAMPLES:
                  # Allow writes again after a full database was cleaned up
                  moonctl alarm disarm
                """)
        static let isDangerous = true

        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let session = try Session(self, printing: Etcdserverpb_AlarmResponse.self)
            var all = Etcdserverpb_AlarmResponse()
            for alarm in try await alarms(session).alarms {
                var request = Etcdserverpb_AlarmRequest()
                request.action = .deactivate
                request.memberID = alarm.memberID
                request.alarm = alarm.alarm
                let response: Etcdserverpb_AlarmResponse = try await session.call(.alarm, request)
                all.alarms.append(contentsOf: response.alarms)
            }
            try session.print(all)
        }
    }

    private static func alarms(
        _ session: Session
    ) async throws(CommandError) -> Etcdserverpb_AlarmResponse {
        try await session.call(.alarm, Etcdserverpb_AlarmRequest())
    }
}

/// `defrag`: returns unused space of the backend to the file system.
struct DefragCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "defrag", abstract: "Defragments the storage of the members with given endpoints.",
        discussion: """
            EXAMPLES:
              # Return free space to the disk, one member after the other
              moonctl defrag --cluster --command-timeout=30m
            """)
    static let isDangerous = true

    @OptionGroup var scope: EndpointCommands.Scope
    @Option(help: "Defragment the data directory of a stopped member instead.", completion: .directory)
    var dataDir = ""
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        if !dataDir.isEmpty {
            try ServerProgram.run(["etcdutl", "defrag", "--data-dir=\(dataDir)"], for: "--data-dir")
        }
        let session = try Session(self, printing: nil)
        let failure = try await EndpointCommands.each(scope, session, "defragment etcd member[%]") {
            endpoint, client throws(CallError) in
            let progress = DefragProgress(endpoint, session.options)
            do throws(CallError) {
                let _: Etcdserverpb_DefragmentResponse = try await client.call(
                    .defragment, Etcdserverpb_DefragmentRequest())
            } catch {
                await progress.end()
                throw error
            }
            await progress.end()
            session.line("Finished defragmenting etcd member[\(endpoint)]")
        }
        if failure != nil { throw CommandError(.error, nil) }
    }
}

/// `compaction`: deletes the history before a revision.
struct CompactionCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "compaction", abstract: "Compacts the event history.",
        discussion: """
            EXAMPLES:
              # Delete the history before revision 5000, and wait until it is gone
              moonctl compaction --physical 5000
            """)
    static let isDangerous = true

    @Argument(help: "The oldest revision to keep.") var revision: String
    @Flag(help: "Wait for compaction to physically remove all old revisions.") var physical = false
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        var request = Etcdserverpb_CompactionRequest()
        request.physical = physical
        do throws(ValueError) {
            request.revision = try GoNumber.integer(revision, base: 10)
        } catch {
            throw CommandError(.error, error.reason)
        }
        let session = try Session(self, printing: nil)
        let _: Etcdserverpb_CompactionResponse = try await session.call(.compact, request)
        session.line("compacted revision \(request.revision)")
    }
}

/// Shows the progress of a member's defragmentation. The call reports nothing until it ends, but the member's metrics
/// do.
struct DefragProgress {
    private static let interval = Duration.milliseconds(500)

    private let task: Task<Void, Never>

    init(_ endpoint: String, _ options: GlobalOptions) {
        task = Task {
            let bar = ProgressBar("Defragmenting \(endpoint)")
            defer { bar.erase() }
            guard bar.isShown, let endpoint = try? Endpoint(endpoint) else { return }
            let http = HTTPExchange(endpoint, tls: options.tls)
            while !Task.isCancelled {
                let page = try? await http.send("GET", "/metrics", timeout: options.dialTimeout)
                // etcd does not report it. The bar then shows only the time.
                let copied = Self.gauge(Metric.defragmentedBytes.name, in: page?.body ?? [])
                bar.move(
                    to: copied ?? 0,
                    of: copied == nil ? nil : Self.gauge(Metric.databaseBytesInUse.name, in: page?.body ?? []))
                try? await Task.sleep(for: Self.interval)
            }
        }
    }

    /// The value of a series without labels on a `/metrics` page.
    static func gauge(_ name: String, in page: [UInt8]) -> UInt64? {
        let start = Array("\(name) ".utf8)
        let line = page.split(separator: UInt8(ascii: "\n")).first { $0.starts(with: start) }
        return line.flatMap { UInt64(String(decoding: $0.dropFirst(start.count), as: UTF8.self)) }
    }

    /// Removes the bar, so that something else can be printed.
    func end() async {
        task.cancel()
        await task.value
    }
}
