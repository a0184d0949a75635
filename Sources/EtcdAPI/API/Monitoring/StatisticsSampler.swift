// The statistics of this member that every user may see.

import MoonraftAPIOptions
import MoonraftAdminWire
import MoonraftBase
import MoonraftNode
import MoonraftPeering
import MoonraftRPC
import MoonraftStateMachine
import MoonraftWire

/// Turns samples of the event loops into a message for operators. Confined to the thread that takes the samples.
package struct StatisticsSampler {
    private let collector: MetricsCollector
    private var node: Node { collector.node }
    private var before: (time: Instant, durations: CallDurations)?
    /// The latest message.
    package private(set) var message = Moonraftpb_MemberStatistics()
    /// The calls of a shorter time would give erratic rates.
    private static let minInterval = Duration.seconds(1)

    package init(_ collector: MetricsCollector) { self.collector = collector }

    package mutating func update(_ loops: [LoopStatistics], now: Instant) {
        var statistics = Moonraftpb_MemberStatistics()
        addState(&statistics)
        for loop in loops {
            statistics.connections += UInt64(clamping: loop.rpc.connectionsOpen)
            statistics.watchStreams += UInt64(clamping: loop.watchStreams)
            statistics.watchers += UInt64(clamping: loop.watchers)
            statistics.slowWatchers += UInt64(clamping: loop.slowWatchers)
            statistics.waitingRevisions += UInt64(clamping: loop.pendingEvents)
        }
        if let before, now - before.time < Self.minInterval {
            statistics.milliseconds = message.milliseconds
            statistics.calls = message.calls
        } else if var durations = loops.first?.rpc.durations {
            for loop in loops.dropFirst() { durations.add(loop.rpc.durations) }
            if let before {
                statistics.milliseconds = UInt64(max(1, (now - before.time).wholeMilliseconds))
                statistics.calls = collector.methods.withLock { $0 }.compactMap {
                    Self.calls($0, before.durations, durations)
                }
            }
            before = (now, durations)
        }
        message = statistics
    }

    private func addState(_ statistics: inout Moonraftpb_MemberStatistics) {
        let status = node.status
        statistics.header.clusterID = node.clusterID
        statistics.header.memberID = node.memberID.rawValue
        statistics.header.revision = node.store.currentRevision
        statistics.header.raftTerm = status.term.load(ordering: .relaxed)
        statistics.leader = status.leader.load(ordering: .relaxed)
        statistics.commitIndex = status.commitIndex.load(ordering: .relaxed)
        statistics.appliedIndex = status.appliedIndex.load(ordering: .relaxed)
        statistics.dbSize = Int64(clamping: status.backend.fileBytes.load(ordering: .relaxed))
        statistics.dbSizeInUse = Int64(clamping: status.backendBytesInUse.load(ordering: .relaxed))
        statistics.dbSizeQuota = collector.options.quotaBytes ?? 0
        statistics.keys = Int64(clamping: node.store.statistics.keys)
        statistics.compactRevision = node.store.compactRevision
        statistics.readOnly = status.serving == .readOnly
        statistics.alarms = status.replicated.activeAlarms.withLock { $0 }.map { alarm in
            var row = Etcdserverpb_AlarmMember()
            row.memberID = alarm.member.rawValue
            row.alarm = alarm.type == .noSpace ? .nospace : .corrupt
            return row
        }
        for source in collector.sources { source.addStatistics(to: &statistics) }
        let lags = status.statistics.followerLag.withLock { $0 }
        statistics.peers = collector.peers().map { peer in
            var row = Moonraftpb_PeerStatistics()
            row.id = peer.id.rawValue
            row.connected = peer[.isActive] == 1
            let lag = lags.first { $0.member == peer.id }
            row.lag = lag?.entries ?? 0
            row.lagSeconds = lag?.since.map { Float(max(0, (Instant.now - $0).inSeconds)) } ?? 0
            return row
        }
    }

    /// The calls of a method between two samples; nil if there were none.
    private static func calls(
        _ method: Method, _ before: CallDurations, _ now: CallDurations
    ) -> Moonraftpb_CallStatistics? {
        guard method.flow == .unary, now.hasCalls(method.id) else { return nil }
        var calls = Moonraftpb_CallStatistics()
        var counts: [UInt64] = []
        var bounds: [Double] = []
        var seconds = 0.0
        for isOK in [true, false] {
            let old = before.doubling(method.id, isOK: isOK)
            let new = now.doubling(method.id, isOK: isOK)
            let more = zip(new.counts, old.counts).map { $0 &- $1 }
            let sum = more.reduce(0, &+)
            calls.count += sum
            if !isOK { calls.failed = sum }
            seconds += new.sum - old.sum
            counts = counts.isEmpty ? more : zip(counts, more).map { $0 &+ $1 }
            bounds = new.bounds
        }
        guard calls.count > 0 else { return nil }
        calls.method = method.name
        calls.meanMicroseconds = UInt64(max(0, seconds) * 1e6 / Double(calls.count))
        var left = calls.count - calls.count / 100
        for (count, bound) in zip(counts, bounds) {
            if count >= left {
                calls.p99Milliseconds = UInt64((bound * 1000).rounded())
                break
            }
            left -= count
        }
        return calls
    }
}
