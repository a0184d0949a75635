import MoonraftMetrics
import MoonraftMigrationMessages
import MoonraftModuleKit
import MoonraftProgress

extension Metric {
    static let linkUp = gauge("moonraft_link_up", "Whether the link with etcd runs and reports no problem.")
    static let linkLagRevisions = gauge(
        "moonraft_link_lag_revisions", "Revisions that the follower of the link with etcd is known to lack.")
    static let linkLagSeconds = gauge(
        "moonraft_link_lag_seconds", "Time since the follower of the link with etcd last had everything.")
}

extension Moonraftpb_LinkState {
    /// Writes nothing without a link.
    func writeMetrics(to out: inout Exposition, revision: Int64, now: Int64) {
        guard direction != .none else { return }
        let labels = [("direction", direction == .toEtcd ? "to_etcd" : "from_etcd")]
        let lag = lag(revision: revision, now: now)
        out.write(.linkUp, labels: labels, isAlive(now: now) && problem.isEmpty ? 1 : 0)
        out.write(.linkLagRevisions, labels: labels, Double(lag.revisions))
        out.write(.linkLagSeconds, labels: labels, lag.seconds)
    }
}

extension Topic {
    private static let maxLagSeconds = 30.0

    // Runbook: A copy's backups and feeds are as old as the copy, and a following etcd lacks the latest writes. If the
    // link runs without a problem, the follower is slower than the writes, so check its disk and the network to it.
    //
    // While the cluster has a link, every member exports `moonraft_link_lag_seconds`, `moonraft_link_lag_revisions` and
    // `moonraft_link_up`. Only the first keeps growing on a copy whose link has died.
    static let link = Topic(
        .storage,
        title: "The link with etcd lags",
        checks: [
            Check(
                name: "link-lags", severity: .warning,
                advice:
                    """
                    The report says why. Start the link again if it has stopped, or end it for good with \
                    `moonctl migrate --abandon`.
                    """,
                command: "moonctl migrate --report", followsFrom: [.noLeader],
                detector: .anyMember { member in
                    let isDown = !member.series(.linkUp, equal: 0).isEmpty
                    let seconds = member[.linkLagSeconds]
                    guard seconds > (isDown ? Double(Moonraftpb_LinkState.maxSilenceSeconds) : maxLagSeconds) else {
                        return []
                    }
                    let isToEtcd = member.latest[.linkUp].contains { $0.key["direction"] == "to_etcd" }
                    let (follower, source) = isToEtcd ? ("etcd", "this cluster") : ("This cluster", "etcd")
                    let lag = "\(follower) was last level with \(source) \(Quantity.period(seconds)) ago."
                    return [Symptom((isDown ? "The link does not work. " : "") + lag, members: [])]
                },
                alerts: [
                    Alert(
                        "MoonraftLinkLags", .warning, for: "2m",
                        "max by (job, direction) (\(Metric.linkLagSeconds)) > \(Int(maxLagSeconds))",
                        summary: "The follower of the link with etcd is {{ $value | humanizeDuration }} behind.")
                ])
        ])
}
