import MoonraftBase
import MoonraftMetrics
import MoonraftRaftCore
import MoonraftThreads
import Synchronization

/// The metrics of the connections to other members (etcd server/etcdserver/api/rafthttp/metrics.go).
package enum PeerMetrics {
    package static func write(_ peers: [PeerCounters], of own: MemberID, to out: inout Exposition) {
        // Omit families without samples, like etcd's metrics library.
        if peers.isEmpty { return }
        func links(_ metric: Metric, _ value: (PeerCounters) -> UInt64) {
            out.write(metric, peers) {
                ([("Local", own.description), ("Remote", $0.id.description)], Double(value($0)))
            }
        }
        func series(_ metric: Metric, _ label: String, _ value: (PeerCounters) -> UInt64) {
            out.write(metric, peers) { ([(label, $0.id.description)], Double(value($0))) }
        }
        func histograms(_ metric: Metric, _ label: String, _ durations: (PeerCounters) -> DurationHistogram) {
            out.write(metric, histograms: peers.map { ([(label, $0.id.description)], durations($0).snapshot) })
        }
        links(.gauge("etcd_network_known_peers", "The current number of known peers.")) { _ in 1 }
        links(.activePeers) { $0[.isActive] }
        links(.disconnectedPeers) {
            $0[.disconnects]
        }
        series(.counter("etcd_network_peer_sent_bytes_total", "The total number of bytes sent to peers."), "To") {
            $0[.sentBytes]
        }
        series(
            .counter("etcd_network_peer_received_bytes_total", "The total number of bytes received from peers."), "From"
        ) { $0[.receivedBytes] }
        series(.counter("etcd_network_peer_sent_failures_total", "The total number of send failures from peers."), "To")
        { $0.sentFailures }
        series(
            .counter("etcd_network_peer_received_failures_total", "The total number of receive failures from peers."),
            "From"
        ) { $0[.receivedFailures] }
        series(.gauge("etcd_network_snapshot_send_inflights_total", "Total number of inflight snapshot sends"), "To") {
            $0[.snapshotsSending]
        }
        series(.counter("etcd_network_snapshot_send_success", "Total number of successful snapshot sends"), "To") {
            $0[.snapshotsSent]
        }
        series(.counter("etcd_network_snapshot_send_failures", "Total number of snapshot send failures"), "To") {
            $0[.snapshotSendFailures]
        }
        series(
            .gauge("etcd_network_snapshot_receive_inflights_total", "Total number of inflight snapshot receives"),
            "From"
        ) { $0[.snapshotsReceiving] }
        series(
            .counter("etcd_network_snapshot_receive_success", "Total number of successful snapshot receives"), "From"
        ) { $0[.snapshotsReceived] }
        series(.counter("etcd_network_snapshot_receive_failures", "Total number of snapshot receive failures"), "From")
        { $0[.snapshotReceiveFailures] }
        histograms(.peerRoundTrip, "To") { $0.roundTrip }
        histograms(
            .histogram(
                "etcd_network_snapshot_send_total_duration_seconds", "Total latency distributions of v3 snapshot sends"),
            "To"
        ) { $0.snapshotSend }
        histograms(
            .histogram(
                "etcd_network_snapshot_receive_total_duration_seconds",
                "Total latency distributions of v3 snapshot receives"), "From"
        ) { $0.snapshotReceive }
        out.write(.peerClockOffsetSeconds, peers) {
            ([("To", $0.id.description)], $0.clockOffsetSeconds)
        }
    }
}

extension Metric {
    package static let activePeers = gauge(
        "etcd_network_active_peers", "The current number of active peer connections.")
    package static let disconnectedPeers = counter(
        "etcd_network_disconnected_peers_total", "The total number of disconnected peers.")
    package static let peerRoundTrip = histogram(
        "etcd_network_peer_round_trip_time_seconds", "Round-Trip-Time histogram between peers")
    package static let peerClockOffsetSeconds = gauge(
        "moonraft_peer_clock_offset_seconds",
        "How far the peer's wall clock is at least ahead of this member's; negative if behind.")
}

// Counters for one peer, used by the metrics `etcd_network_*`. Two threads write, each to its own cells. Any thread
// reads.

/// The counters of one peer.
package final class PeerCounters: Sendable {
    package let id: MemberID
    package let record = Mutex(LinkRecord(now: .now))

    /// The event loop writes these.
    package enum Cell: Int, CaseIterable, Sendable {
        case sentBytes, receivedBytes, receivedFailures
        /// 1 while messages can be sent.
        case isActive
        case disconnects
        /// The bits of ``PeerCounters/clockOffsetSeconds``.
        case clockOffset
        case snapshotsSending, snapshotsSent, snapshotSendFailures
        case snapshotsReceiving, snapshotsReceived, snapshotReceiveFailures
    }

    private let cells = CounterArray(count: Cell.allCases.count)
    /// Messages dropped before they reached the event loop. Written under the lock of the queues.
    private let dropped = CounterArray(count: 1)

    /// The same buckets as etcd (server/etcdserver/api/rafthttp/metrics.go).
    package let roundTrip = DurationHistogram(HistogramBuckets(start: 0.0001, factor: 2, count: 16))
    package let snapshotSend = DurationHistogram(HistogramBuckets(start: 0.1, factor: 2, count: 10))
    package let snapshotReceive = DurationHistogram(
        HistogramBuckets(start: 0.1, factor: 2, count: 10))

    init(id: MemberID) { self.id = id }

    /// Messages that were not sent because there was no connection, the queue was full or they were too large.
    package var sentFailures: UInt64 { dropped[0] }

    /// How far the peer's wall clock is at least ahead, or behind if negative; 0 if that is unknown.
    package var clockOffsetSeconds: Double { self[.isActive] == 1 ? Double(bitPattern: self[.clockOffset]) : 0 }

    package subscript(cell: Cell) -> UInt64 { cells[cell.rawValue] }

    func add(_ cell: Cell, _ amount: Int = 1) { cells.add(cell.rawValue, UInt64(amount)) }

    func set(_ cell: Cell, _ value: UInt64) { cells.set(cell.rawValue, value) }

    func addDropped(_ count: Int) { dropped.add(0, UInt64(count)) }
}
