import MoonraftBase
import MoonraftModuleKit

/// Tells the operator what the archive loses because the members' settings differ. Confined to the thread `backup`.
struct SettingsDifferences {
    /// The members do not start, or get new settings, at the same instant.
    private static let patience = Duration.seconds(10)
    private static let reminderInterval = Duration.seconds(3600)

    private enum Problem: Equatable {
        case failure(String)
        case warning(String)
    }

    private var problem: Problem?
    private var reportAt = Instant.distantFuture

    /// Returns the time of the next report.
    mutating func report(_ context: ArchiveContext) -> Instant {
        let now = context.clock.now()
        let found = Self.problem(of: context)
        if found != problem {
            problem = found
            reportAt = found == nil ? .distantFuture : now + Self.patience
            context.statistics.withLock { $0.areSettingsFailing = false }
        }
        guard let problem, now >= reportAt else { return reportAt }
        switch problem {
        case .failure(let reason):
            context.statistics.withLock { $0.areSettingsFailing = true }
            context.reportFailure(ArchiveError(reason))
        case .warning(let text): context.member.events.log(.note(.warning, text))
        }
        reportAt = now + Self.reminderInterval
        return reportAt
    }

    private static func problem(of context: ArchiveContext) -> Problem? {
        guard context.isFit, context.member.status.hasLeader else { return nil }
        if let refusal = context.refusal {
            return .failure("\(refusal), so it makes no backups. Give all members the same ones")
        }
        if !context.isWriter, let record = context.record, record.state == .working, record.report.baseTime > 0,
            context.progress.withLock({ $0.isScanned && !$0.matchesReport })
        {
            return .failure(
                "\(context.store.location) gets no backups, because the member that writes them uses another place. Give "
                    + "all members one backup.folder that they share, or set backup.every-member")
        }
        guard context.standing == .undecided else { return nil }
        return .warning("no backup is deleted until most members have confirmed the same settings in [backup]")
    }
}
