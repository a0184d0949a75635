import MoonraftBase
import MoonraftThreads
import Synchronization

/// How far the audit records of each member have reached their receivers.
///
/// A member repeats its report each second while anything is left. So one that falls silent has taken records with it.
package final class AuditReports: GossipTopic {
    /// A member that restarts within this time sends its records itself.
    private static let silence = Duration.seconds(10)
    /// Other members keep a silent report for so long, in case they become the leader.
    private static let memory = Duration.seconds(300)

    /// The line `RUN DELIVERED BEAT HAS-MEMORY`.
    struct Report: Equatable {
        /// The start of the member's request ids, up to the dash.
        var run: String
        /// The first revision whose record may not have arrived.
        var delivered: Int64
        var beat: UInt64 = 0
        /// False if the member has started without the records of its earlier runs.
        var hasMemory = true

        var idPrefix: String { run.lastIndex(of: "/").map { String(run[...$0]) } ?? "" }
    }

    /// Records that their member will not send.
    struct Loss {
        let report: Report
        /// A later run of that member, which sends its own.
        var laterRun: String?
        let noticed: Instant
    }

    private struct State {
        var reports: [MemberID: (report: Report, heard: Instant)] = [:]
        var losses: [Loss] = []
    }

    private let state = Mutex(State())
    private let sender = Callback<[String]>()

    package init() {}

    package var topicName: String { "audit" }

    package func send(with send: @escaping @Sendable ([String]) -> Void) { sender.set(send) }

    func share(_ report: Report) { sender(["\(report.run) \(report.delivered) \(report.beat) \(report.hasMemory)"]) }

    package func received(_ lines: [String], from member: MemberID, named name: String) {
        guard let parts = lines.first?.split(separator: " "), parts.count == 4, let delivered = Int64(parts[1]),
            let beat = UInt64(parts[2])
        else { return }
        let report = Report(run: String(parts[0]), delivered: delivered, beat: beat, hasMemory: parts[3] == "true")
        state.withLock { state in
            let before = state.reports[member]?.report
            if before == report { return }
            if let before, before.run != report.run, !report.hasMemory {
                state.losses.append(Loss(report: before, laterRun: report.run, noticed: .now))
            }
            state.reports[member] = (report, .now)
        }
    }

    /// Call it each second. Only the leader gets the losses.
    ///
    /// - Parameter revision: that of the store.
    func takeLosses(at revision: Int64, isLeader: Bool, now: Instant) -> [Loss] {
        state.withLock { state in
            for (member, last) in state.reports {
                // It has had nothing to report, so its silence begins with the next write.
                if last.report.delivered > revision { state.reports[member]?.heard = now }
                guard last.report.delivered <= revision, now - last.heard >= Self.silence else { continue }
                state.losses.append(Loss(report: last.report, noticed: now))
                state.reports[member] = nil
            }
            state.losses.removeAll { now - $0.noticed > Self.memory || $0.report.delivered > revision }
            return isLeader ? exchange(&state.losses, with: []) : []
        }
    }
}
