import ArgumentParser
import Moonraft
import MoonraftCommandKit
import MoonraftProgress
import MoonraftRemoteSinksMessages
import MoonraftText

/// `sink`: the webhooks and syslog servers of plugins, on all members.
struct SinkCommands: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "sink", abstract: "Shows and steers the delivery to webhooks and syslog servers.",
        subcommands: [DeadLetters.self, Replay.self, Status.self, Test.self])

    struct Members: ParsableArguments {
        @Option(help: "The name of one member. (default: all members)")
        var member: String?

        func request(sink: String?) -> Moonraftpb_SinkRequest {
            var request = Moonraftpb_SinkRequest()
            request.sink = sink ?? ""
            request.member = member ?? ""
            return request
        }
    }

    struct Status: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "status", abstract: "Prints the backlog, its age and the last error of each sink.",
            discussion: """
                The backlog of a change feed can be larger than shown, because the rest waits in the history. The last \
                error has the first 512 bytes of the response. Tokens from `url` and `headers` are masked there if \
                they have four characters, or eight in the path, but a record that the receiver quotes is not.

                EXAMPLES:
                  # Do the audit records arrive?
                  moonctl sink status
                """)

        @Argument(help: "PLUGIN/NAME, such as audit-log/webhook. (default: all sinks)")
        var sink: String?
        @OptionGroup var members: Members
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let session = try Session(self, printing: SinkStatusReport.self)
            let response: Moonraftpb_SinkResponse = try await session.call(.sinkStatus, members.request(sink: sink))
            try session.print(SinkStatusReport(sinks: response.sinks))
            for orphan in Set(response.sinks.filter(\.orphaned).map(\.sink)).sorted() {
                let command = "moonctl sink replay SINK --from \(orphan)"
                session.warn(Columns.line("Warning: no plugin sends the records of \(orphan). Run: \(command)"))
            }
            try session.requireAllMembers(response)
        }
    }

    struct Test: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "test", abstract: "Sends a test record from each member, and prints the responses.",
            discussion: """
                The record does not wait behind the backlog, and is not sent again. It has "type":"test" and no seq. \
                The test waits at most three seconds for a response. Syslog has no responses, so look for the record \
                on the server; over UDP, the test succeeds even if no server listens.

                EXAMPLES:
                  # Why does the receiver take nothing?
                  moonctl sink test audit-log/webhook
                """)

        @Argument(help: "PLUGIN/NAME, such as audit-log/webhook.")
        var sink: String
        @OptionGroup var members: Members
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let session = try Session(self, printing: SinkTestReport.self)
            let response: Moonraftpb_SinkResponse = try await session.call(.sinkTest, members.request(sink: sink))
            try session.print(SinkTestReport(sinks: response.sinks))
            try session.requireAllMembers(response)
            if !response.sinks.allSatisfy(\.accepted) { throw CommandError(.error, nil) }
        }
    }

    struct DeadLetters: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "dead-letters", abstract: "Prints the newest records that were given up, with the reasons.",
            discussion: """
                EXAMPLES:
                  # What has the receiver rejected?
                  moonctl sink dead-letters audit-log/webhook
                """)

        @Argument(help: "PLUGIN/NAME, such as audit-log/webhook. (default: all sinks)")
        var sink: String?
        @Option(help: "How many of each sink and member, up to 1000.")
        var last: UInt32 = 20
        @OptionGroup var members: Members
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let session = try Session(self, printing: DeadLetterReport.self)
            var request = members.request(sink: sink)
            request.limit = last
            let response: Moonraftpb_SinkResponse = try await session.call(.sinkDeadLetters, request)
            try session.print(DeadLetterReport(sinks: response.sinks))
            for sink in response.sinks where sink.deadLetters > sink.letters.count {
                let share = "\(sink.letters.count) of \(sink.deadLetters)"
                session.warn(Columns.line("\(sink.sink) on \(sink.member): these are the newest \(share)."))
            }
            try session.requireAllMembers(response)
        }
    }

    struct Replay: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "replay", abstract: "Sends dead letters again, or the records of an orphaned sink.",
            discussion: """
                The command ends when the records are queued on disk. `sink status` shows how many still wait, but \
                the metrics do not count them. After a crash, run it again if dead letters are left; some records may \
                then arrive twice.

                A record that is rejected among accepted ones becomes a dead letter again. If the receiver takes none, \
                they return to the dead letters after `give_up`, or after ten minutes without that setting.

                A sink that a reload has closed sends its outbox for another 5 s, and is then orphaned. If a sink \
                keeps its name but cannot use its outbox, the orphan is named NAME.TIME.

                EXAMPLES:
                  # The receiver has been repaired
                  moonctl sink replay audit-log/webhook
                  # The binding "audit-log" has been renamed to "trail"
                  moonctl sink replay trail/webhook --from audit-log/webhook
                """)

        /// An old change can replace a newer one at the receiver.
        static let isDangerous = true

        @Argument(help: "The sink that sends: PLUGIN/NAME, such as audit-log/webhook.")
        var sink: String
        @Option(help: "An orphaned sink, whose outbox and dead letters are sent instead.")
        var from: String?
        @OptionGroup var members: Members
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let session = try Session(self, printing: SinkReplayReport.self)
            var request = members.request(sink: sink)
            request.from = from ?? ""
            let response: Moonraftpb_SinkResponse = try await session.call(.sinkReplay, request)
            try session.print(SinkReplayReport(sinks: response.sinks))
            try session.requireAllMembers(response)
        }
    }
}

extension Session {
    /// Fails if a member has not done its part, because a script must not take a part of the cluster for the whole.
    fileprivate func requireAllMembers(_ response: Moonraftpb_SinkResponse) throws(CommandError) {
        for problem in response.problems {
            warn(Columns.line("Warning: no result from \(problem.member): \(problem.message)"))
        }
        if !response.problems.isEmpty { throw CommandError(.error, nil) }
    }
}

// The output of the `sink` commands. Receivers write a part of it, so `Columns` escapes what would move the cursor.

struct SinkStatusReport: Report {
    static var formats: Set<OutputFormat> { [.simple, .json, .table] }

    let sinks: [Moonraftpb_SinkReport]

    func simple(_ output: inout Output, _ style: OutputStyle) {
        output.text(
            sinks.isEmpty ? "No plugin sends to a webhook or a syslog server.\n" : Columns(table()).text(.output))
    }

    func table() -> Table {
        Table(
            headings: [
                "sink", "member", "receiver", "state", "waiting", "size", "age", "dead letters", "replaying",
                "last error",
            ],
            rows: sinks.map { sink in
                let age = GoDuration.text(.seconds(Int32(clamping: sink.ageSeconds)))
                let cells: [String] = [
                    sink.sink, sink.member, sink.receiver, sink.state, "\(sink.waiting)",
                    ByteSize.text(sink.waitingBytes), sink.waiting == 0 ? "" : age, "\(sink.deadLetters)",
                    "\(sink.replaying)", sink.lastError.isEmpty ? "" : "\(sink.errorTime) \(sink.lastError)",
                ]
                return cells.map { $0.isEmpty ? "-" : Columns.line($0) }
            })
    }

    func json(_ style: OutputStyle) -> JSONOutput {
        .array(
            sinks.map { sink in
                sink.json([
                    "receiver": .string(sink.receiver), "state": .string(sink.state),
                    "waiting": .unsigned(sink.waiting), "waiting_bytes": .unsigned(sink.waitingBytes),
                    "age_seconds": .unsigned(sink.ageSeconds), "delivered": .unsigned(sink.delivered),
                    "dead_letters": .unsigned(sink.deadLetters), "replaying": .unsigned(sink.replaying),
                    "last_error": .string(sink.lastError), "last_error_time": .string(sink.errorTime),
                ])
            })
    }
}

struct SinkTestReport: Report {
    static var formats: Set<OutputFormat> { [.simple, .json] }

    let sinks: [Moonraftpb_SinkReport]

    func simple(_ output: inout Output, _ style: OutputStyle) {
        for sink in sinks {
            let verdict = sink.accepted ? "accepted" : "not accepted"
            output.line(Columns.line("\(sink.member): \(verdict) by \(sink.receiver): \(sink.response)"))
        }
    }

    func json(_ style: OutputStyle) -> JSONOutput {
        .array(
            sinks.map {
                $0.json([
                    "receiver": .string($0.receiver), "accepted": .bool($0.accepted), "response": .string($0.response),
                ])
            })
    }
}

struct DeadLetterReport: Report {
    static var formats: Set<OutputFormat> { [.simple, .json] }

    let sinks: [Moonraftpb_SinkReport]

    func simple(_ output: inout Output, _ style: OutputStyle) {
        for sink in sinks {
            for letter in sink.letters {
                let cause = letter.time.isEmpty ? "no reason was kept" : "\(letter.time) \(letter.reason)"
                let rest = letter.recordBytes > letter.record.utf8.count ? "… (\(letter.recordBytes) bytes)" : ""
                output.line(Columns.line("\(sink.sink) on \(sink.member): \(cause)"))
                output.line(Columns.line("  \(letter.record)\(rest)"))
            }
        }
    }

    func json(_ style: OutputStyle) -> JSONOutput {
        .array(
            sinks.flatMap { sink in
                sink.letters.map {
                    sink.json([
                        "time": .string($0.time), "reason": .string($0.reason), "record": .string($0.record),
                        "record_bytes": .unsigned($0.recordBytes),
                    ])
                }
            })
    }
}

struct SinkReplayReport: Report {
    static var formats: Set<OutputFormat> { [.simple, .json] }

    let sinks: [Moonraftpb_SinkReport]

    func simple(_ output: inout Output, _ style: OutputStyle) {
        for sink in sinks {
            let records = sink.replaying == 1 ? "1 record" : "\(sink.replaying) records"
            output.line(Columns.line("\(sink.member): queued \(records) for \(sink.receiver)"))
        }
    }

    func json(_ style: OutputStyle) -> JSONOutput { .array(sinks.map { $0.json(["queued": .unsigned($0.replaying)]) }) }
}

extension Moonraftpb_SinkReport {
    fileprivate var state: String {
        if orphaned { return "orphaned" }
        return failing ? "down" : "up"
    }

    fileprivate var errorTime: String { lastError.isEmpty ? "" : Timestamp.rfc3339(Double(lastErrorTime)) ?? "" }

    /// The fields, with the names of the sink and its member.
    fileprivate func json(_ fields: [String: JSONOutput]) -> JSONOutput {
        var fields = fields
        fields["sink"] = .string(sink)
        fields["member"] = .string(member)
        return JSONOutput(sorted: fields)
    }
}
