import MoonraftBase
import MoonraftPluginSinks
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
        let laterRun: String?
    }

    private struct State {
        /// By their runs.
        var others: [String: (report: Report, heard: Instant)] = [:]
        var own: (report: Report, remotes: [SinkDelivery])?
        var hasLeft = false
    }

    private let state = Mutex(State())
    private let sender = Callback<[String]>()

    package init() {}

    package var topicName: String { "audit" }

    package func send(with send: @escaping @Sendable ([String]) -> Void) { sender.set(send) }

    // MARK: This member

    func share(_ report: Report, of remotes: [SinkDelivery]) {
        state.withLock { state in
            let before = exchange(&state.own, with: (report, remotes))
            if report != before?.report, !state.hasLeft { send(report) }
        }
    }

    /// Call it at the start of a clean stop, which gives the receivers time to take the rest unless they fail.
    package func leave() {
        state.withLock { state in
            guard var report = state.own?.report, state.own?.remotes.allSatisfy({ $0.state.problem == nil }) == true
            else { return }
            state.hasLeft = true
            report.delivered = .max
            send(report)
        }
    }

    private func send(_ report: Report) {
        sender(["\(report.run) \(report.delivered) \(report.beat) \(report.hasMemory)"])
    }

    // MARK: The others

    package func received(_ lines: [String], from member: MemberID, named name: String) {
        guard let parts = lines.first?.split(separator: " "), parts.count == 4, let delivered = Int64(parts[1]),
            let beat = UInt64(parts[2]), delivered > 0
        else { return }
        let report = Report(run: String(parts[0]), delivered: delivered, beat: beat, hasMemory: parts[3] == "true")
        state.withLock { state in
            if state.others[report.run]?.report == report { return }
            // It sends what its earlier runs have left.
            if report.hasMemory { state.others = state.others.filter { $1.report.idPrefix != report.idPrefix } }
            state.others[report.run] = delivered == .max ? nil : (report, .now)
        }
    }

    /// What a restart of this member must not forget: the first undelivered revision, by run.
    var positions: [String: Int64] { state.withLock { $0.others.mapValues(\.report.delivered) } }

    func remember(_ positions: [String: Int64]) {
        state.withLock { state in
            for (run, delivered) in positions {
                let report = Report(run: run, delivered: delivered)
                let isOutdated = state.others.values.contains {
                    $0.report.idPrefix == report.idPrefix && $0.report.hasMemory
                }
                if !isOutdated { state.others[run] = (report, .now) }
            }
        }
    }

    /// Call it each second. Only the leader gets the losses.
    ///
    /// - Parameter revision: that of the store.
    func takeLosses(at revision: Int64, isLeader: Bool, now: Instant) -> [Loss] {
        state.withLock { state in
            var losses: [Loss] = []
            for (run, last) in state.others {
                // It has had nothing to report, so its silence begins with the next write.
                guard last.report.delivered <= revision else {
                    state.others[run]?.heard = now
                    continue
                }
                guard now - last.heard >= (isLeader ? Self.silence : Self.memory) else { continue }
                state.others[run] = nil
                let later = state.others.values.first {
                    $0.report.idPrefix == last.report.idPrefix && $0.report.run > run
                }
                if isLeader { losses.append(Loss(report: last.report, laterRun: later?.report.run)) }
            }
            return losses
        }
    }
}
