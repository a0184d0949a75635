import ArgumentParser
import Moonraft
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
