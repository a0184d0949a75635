import Moonraft
import MoonraftCommandKit

/// Runs the member of a trial and its link together, until the user interrupts them or one of them fails.
struct Trial: Sendable {
    let link: Link
    let options: MigrationOptions
    let settings: TrialSettings
    let directory: TrialDirectory

    private var session: Session { link.moonraft }

    func run(_ member: TrialMember) async throws(CommandError) {
        do {
            try await Self.race(member.run) {
                try await Self.race(Interruption.wait, follow)
                // The member still runs, unless the interruption has come before it was up.
                guard Interruption.hasArrived, await isUp else { return }
                try await MigrationReport.print(session)
                session.line("The copy stays in \(directory.path). The same command continues with it.")
            }
        } catch {
            throw CommandError(error)
        }
    }

    /// Returns or throws as the first of the two does, once the other has been cancelled and has ended.
    private static func race(
        _ one: @escaping @Sendable () async throws -> Void, _ other: @escaping @Sendable () async throws -> Void
    ) async throws {
        try await withThrowingTaskGroup { group in
            group.addTask(operation: one)
            group.addTask(operation: other)
            defer { group.cancelAll() }
            try await group.next()
        }
    }

    private var isUp: Bool {
        get async { (try? await EtcdSource(session.channel).status())?.leader ?? 0 != 0 }
    }

    private func follow() async throws {
        while await !isUp { try await Task.sleep(for: .milliseconds(100)) }
        session.line("copying etcd into \(directory.path); Ctrl-C ends the trial")
        let status = LinkStatus(session.channel, .fromEtcd)
        let migration = Migration(from: link.etcd, to: session, status, options)
        var firstReport: BackgroundJob<Void>?
        migration.caughtUp = { firstReport = BackgroundJob(introduce) }
        defer { _ = firstReport.take() }
        do {
            try await link.keepTrying(status, migration.run)
            if Task.isCancelled { return }
            session.line("the trial is over. Run its member with: moonraft --config \(directory.configuration)")
        } catch {
            guard migration.isSuperseded else { throw error }
            // It may be a cut-over, after which clients depend on this member.
            session.line("another moonctl has taken over the link. The member goes on until you end this command")
            try await Interruption.wait()
        }
    }

    private func introduce() async throws {
        let position = ImportTarget(session.channel, source: 0)
        try await position.ask()
        if settings.isConfined {
            session.warn(
                "etcd does not let everybody connect, so the copy has only a socket. For a port and the console, require "
                    + "client certificates in --config ([client-tls])")
        } else if !position.accountsVersion.isEnabled, !settings.requiresCertificates {
            let readers = settings.isLoopback ? "every user of this machine" : "anybody who reaches it"
            session.warn(
                "Warning: etcd has no authentication by users, and no client certificates protect the copy, so "
                    + "\(readers) can read all data at \(settings.url)")
        }
        try await MigrationReport.print(session)
        let flag = directory.path == TrialDirectory.standardPath ? "" : " --data-dir \(directory.path)"
        session.line("")
        if settings.hasConsole { session.line("Console:  \(settings.url)/console") }
        session.line("Read:     moonctl --endpoints \(settings.url) get --consistency=s KEY")
        session.line("Report:   moonctl trial --report\(flag)")
    }
}
