import ArgumentParser
import Moonraft
import MoonraftCommandKit
import MoonraftReplicatedSettingsMessages
import MoonraftTOML
import MoonraftWire

/// `config`: the settings of a running cluster.
struct ConfigCommands: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "config", abstract: "Shows and changes the settings of a running cluster.",
        subcommands: [Apply.self, Diff.self, History.self, Rollback.self, Show.self])

    struct Change: ParsableArguments {
        @Option(name: [.short, .long], help: "Why, for the history and the audit log.")
        var message = ""
        @Flag(help: "Accepts a risk that a member has named, such as the end of encryption.")
        var force = false
    }

    struct Show: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "show", abstract: "Prints the values in use, their sources, and what waits for a restart.",
            discussion: """
                EXAMPLES:
                  # What differs from the defaults?
                  moonctl config show
                  # All settings of the backups
                  moonctl config show backup
                """)

        @Argument(help: "The beginning of the keys. (default: all that are set)")
        var prefix: String?
        @Flag(help: "Includes the defaults.")
        var all = false
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let session = try Session(self, printing: SettingsReport.self)
            var members = try await session.settings(.settingsShow).members
            for index in members.indices {
                members[index].values = members[index].values.filter { value in
                    if let prefix { return value.key.hasPrefix(prefix) }
                    return all || value.source != "default" || !value.obstacle.isEmpty
                }
            }
            if let prefix, members.allSatisfy(\.values.isEmpty) {
                throw CommandError(.error, "no setting begins with \(prefix)")
            }
            try session.print(SettingsReport(members: members))
            session.warn(about: members)
        }
    }

    struct Diff: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "diff", abstract: "Prints what `config apply` would change.",
            discussion: """
                It fails if a member would reject the file.

                EXAMPLES:
                  # Does the cluster run as this file says?
                  moonctl config diff cluster.toml
                """)

        @Argument(help: "A configuration file of moonraft.", completion: .file())
        var file: String
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let session = try Session(self, printing: SettingChangesReport.self)
            let members = try await session.settings(.settingsDiff, session.request(for: file)).members
            try session.print(SettingChangesReport(members: members))
            session.warn(about: members)
            if !members.allSatisfy(\.problems.isEmpty) { throw CommandError(.error, "the file would be rejected") }
        }
    }

    struct Apply: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "apply",
            abstract: "Gives the replicated settings of a file to all members, without a restart.",
            discussion: """
                Each member checks them first. They replace all that were applied before.

                EXAMPLES:
                  # After an edit of the file
                  moonctl config apply cluster.toml -m "more room"
                """)

        static let isDangerous = true

        @Argument(help: "A configuration file of moonraft.", completion: .file())
        var file: String
        @OptionGroup var change: Change
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let session = try Session(self, printing: SettingChangesReport.self)
            try await session.apply(session.request(for: file), change)
        }
    }

    struct Rollback: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "rollback", abstract: "Returns to an earlier version of the replicated settings.",
            discussion: """
                EXAMPLES:
                  # Undo the last apply
                  moonctl config rollback
                  # Let the members run from their own files again
                  moonctl config rollback 0
                """)

        static let isDangerous = true

        @Argument(help: "A version of `config history`, or 0. (default: the previous one)")
        var version: UInt64?
        @OptionGroup var change: Change
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let session = try Session(self, printing: SettingChangesReport.self)
            var request = Moonraftpb_SettingsRequest()
            request.rollback = true
            if let version { request.version = version }
            try await session.apply(request, change)
        }
    }

    struct History: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "history", abstract: "Prints the last versions of the replicated settings.",
            discussion: """
                EXAMPLES:
                  # Who has changed the quota?
                  moonctl config history
                """)

        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let session = try Session(self, printing: SettingsHistoryReport.self)
            try session.print(SettingsHistoryReport(versions: await session.settings(.settingsHistory).versions))
        }
    }
}

extension Session {
    /// The member that responds waits for those that hang, in addition to its own work.
    private static let queryTime = Duration.seconds(5)
    private static let pollInterval = Duration.milliseconds(100)
    /// A fuller database would soon raise the alarm again.
    private static let maxUseToDisarm = 0.9

    fileprivate func settings(_ method: Method, _ request: Moonraftpb_SettingsRequest = .init())
        async throws(CommandError)
        -> Moonraftpb_SettingsResponse
    {
        try await call(method, request, timeout: options.commandTimeout + Self.queryTime)
    }

    /// The members interpret the values. The tables of plugins stay here, because they can hold secrets.
    fileprivate func request(for file: String) throws(CommandError) -> Moonraftpb_SettingsRequest {
        let root: TOMLTable
        do {
            root = try TOMLDocument.parse(text: ConfigurationFile.read(file), file: file)
        } catch {
            throw CommandError(.error, "\(error)")
        }
        var request = Moonraftpb_SettingsRequest()
        var skipped: [String] = []
        func add(_ key: String, _ value: TOMLValue?) {
            guard let value else { return }
            if ["plugin", "cluster.member"].contains(key) { return skipped.append("[[\(key)]]") }
            if let table = value.table {
                for name in table.keys { add("\(key).\(name)", table[name]) }
                return
            }
            var entry = Moonraftpb_SettingValue()
            entry.key = key
            entry.value = TOMLText.value(value)
            entry.source = "line \(value.location.line)"
            request.values.append(entry)
        }
        for name in root.keys { add(name, root[name]) }
        if !skipped.isEmpty {
            warn("Note: \(skipped.joined(separator: " and ")) tables are neither compared nor applied.")
        }
        return request
    }

    fileprivate func apply(_ values: Moonraftpb_SettingsRequest, _ change: ConfigCommands.Change)
        async throws(CommandError)
    {
        var request = values
        request.message = change.message
        request.force = change.force
        let response = try await settings(.settingsApply, request)
        let version = response.versions.first?.number
        let present = response.members.filter(\.absence.isEmpty)
        if let version { try confirm(present, in: await waitUntilUsed(version, by: present.map(\.name))) }
        try print(SettingChangesReport(members: response.members, version: version))
        warn(about: response.members, ifAbsent: "has not checked the settings, and gets them when it returns")
        try await checkSpaceAlarm(hasNewQuota: present.flatMap(\.changes).contains { $0.key == "storage.quota" })
    }

    /// Compares the changes that the members have announced with what they use now.
    private func confirm(_ announced: [Moonraftpb_MemberSettings], in found: [Moonraftpb_MemberSettings])
        throws(CommandError)
    {
        for member in announced {
            let now = found.first { $0.name == member.name }
            for problem in now?.problems ?? [] { warn(Columns.line("Warning: \(member.name): \(problem)")) }
            for change in member.changes {
                guard let value = now?.values.first(where: { $0.key == change.key })?.value, value != change.otherValue
                else { continue }
                throw CommandError(
                    .error, "the settings are stored, but \(change.key) is \(value) on \(member.name)",
                    hint: "Run: moonctl config show")
            }
        }
    }

    /// The alarm NOSPACE outlasts its cause, so a larger quota alone would change nothing for clients.
    private func checkSpaceAlarm(hasNewQuota: Bool) async throws(CommandError) {
        let stands = "the alarm NOSPACE still rejects writes"
        let hint = "Make room or raise storage.quota, and then run: moonctl alarm disarm"
        guard hasNewQuota else {
            if (try? await spaceAlarms())?.isEmpty == false { warn("Warning: \(stands). \(hint)") }
            return
        }
        let alarms = try await spaceAlarms()
        if alarms.isEmpty { return }
        // The status shows neither the key index nor the other members.
        let finding = try? await presentFindings().first { $0.check == "database-full" }
        if let finding, finding.command != "moonctl alarm disarm" {
            throw CommandError(
                .error, "the new quota is in use, but \(stands)",
                hint: Columns.line("\(finding.text) \(finding.advice)"))
        }
        let status: Etcdserverpb_StatusResponse = try await call(.status, Etcdserverpb_StatusRequest())
        if status.dbSizeQuota <= 0 || Double(status.dbSizeInUse) < Self.maxUseToDisarm * Double(status.dbSizeQuota) {
            for alarm in alarms {
                let request = Etcdserverpb_AlarmRequest.with {
                    $0.action = .deactivate
                    $0.memberID = alarm.memberID
                    $0.alarm = .nospace
                }
                let _: Etcdserverpb_AlarmResponse = try await call(.alarm, request)
            }
            if try await spaceAlarms().isEmpty {
                return warn("The data fits the new quota, so the alarm NOSPACE is disarmed.")
            }
        }
        throw CommandError(.error, "the new quota is in use, but \(stands)", hint: hint)
    }

    private func spaceAlarms() async throws(CommandError) -> [Etcdserverpb_AlarmMember] {
        let response: Etcdserverpb_AlarmResponse = try await call(.alarm, Etcdserverpb_AlarmRequest())
        return response.alarms.filter { $0.alarm == .nospace }
    }

    /// - Returns: the settings of the members afterwards.
    private func waitUntilUsed(_ version: UInt64, by names: [String]) async throws(CommandError)
        -> [Moonraftpb_MemberSettings]
    {
        let deadline = ContinuousClock.now + options.commandTimeout
        while true {
            let members = (try? await settings(.settingsShow).members) ?? []
            let late = Set(names).subtracting(members.filter { $0.version >= version }.map(\.name))
            if late.isEmpty { return members }
            guard ContinuousClock.now < deadline else {
                throw CommandError(
                    .error,
                    "version \(version) is stored, but not confirmed by \(late.sorted().joined(separator: ", "))",
                    hint: "Run: moonctl config show")
            }
            try? await Task.sleep(for: Self.pollInterval)
        }
    }

    fileprivate func warn(about members: [Moonraftpb_MemberSettings], ifAbsent consequence: String = "does not respond")
    {
        for member in members {
            if !member.absence.isEmpty {
                warn(Columns.line("Warning: \(member.name) \(consequence): \(member.absence)"))
            }
            for problem in member.problems { warn(Columns.line("Warning: \(member.name): \(problem)")) }
        }
    }
}

extension Moonraftpb_MemberSettings {
    /// In the response to a check: the values that the new settings replace.
    fileprivate var changes: [Moonraftpb_SettingValue] { values.filter(\.obstacle.isEmpty) }
}
