import Glibc
import NIOCore

/// Decides how much one HTTP/2 client may send: its open streams, the window of each, and the window of the connection.
///
/// A client sends one window on each new stream without asking. To withhold the connection's window would not slow it safely:
/// clients interleave their streams, so none of their messages might ever be complete. Instead, a connection beyond its
/// ``MemoryShare`` is *throttled* by SETTINGS. It gets hardly any more streams, and their windows shrink to what announces a
/// message. Each longer message then waits for a reservation.
struct BackPressure {
    /// Small requests, such as those of leases and locks, still pass at once.
    static let throttledWindow = 1 << 10
    /// The further streams of a connection that is throttled, and at least those of any other.
    static let throttledSpareStreams = 32
    static let minSpareStreams = 128
    /// A window cannot be taken back when more clients connect. So that of a connection grows only when it is used.
    private static let firstConnectionWindow = 256 << 10

    private let maxStreams: Int
    private let maxStreamWindow: Int
    private let maxConnectionWindow: Int
    private(set) var isThrottled = false
    /// SETTINGS_MAX_CONCURRENT_STREAMS, as last announced.
    private(set) var streams = 0
    /// What the client may still send on the connection.
    private var connectionWindow = FlowControl.initialWindow
    /// The same just after the last WINDOW_UPDATE.
    private var openedSize = FlowControl.initialWindow
    private var hasReceived = false

    init(_ limits: RPCServerConfiguration) {
        maxStreams = limits.maxConcurrentStreams
        maxStreamWindow = limits.initialWindowBytes
        // No frame can make the window smaller than it is at first.
        maxConnectionWindow = max(limits.connectionWindowBytes, FlowControl.initialWindow)
    }

    /// SETTINGS_INITIAL_WINDOW_SIZE, as last announced.
    var streamWindow: Int { isThrottled ? min(Self.throttledWindow, maxStreamWindow) : maxStreamWindow }

    /// Throttles the connection, or gives it more streams before it runs out of them.
    ///
    /// - Returns: whether the settings have changed.
    mutating func update(_ share: MemoryShare, openStreams: Int) -> Bool {
        if isThrottled { return false }
        guard share.allowsCalls else {
            isThrottled = true
            streams = min(streams, openStreams + Self.throttledSpareStreams)
            return true
        }
        if streams == maxStreams { return false }
        let spare = max(Self.minSpareStreams, share.inFlightBytes / MemoryShare.callBytes)
        guard streams - openStreams < spare / 2 else { return false }
        streams = min(maxStreams, openStreams + spare)
        return true
    }

    /// Ends the throttling if the connection is within its share again. Returns whether it has.
    mutating func relax(_ share: MemoryShare, openStreams: Int) -> Bool {
        guard isThrottled, share.allowsCalls else { return false }
        isThrottled = false
        _ = update(share, openStreams: openStreams)
        return true
    }

    /// Counts a DATA frame.
    mutating func received(_ bytes: Int) {
        connectionWindow = max(0, connectionWindow - bytes)
        hasReceived = true
    }

    /// The increment of a WINDOW_UPDATE for the connection, once half of its window is used. It does not wait for handlers, so
    /// a paused stream does not stop the others.
    mutating func openConnectionWindow(_ share: MemoryShare) -> Int? {
        let wanted = max(FlowControl.initialWindow, share.inFlightBytes + share.connection.bodies / 2)
        let size = min(wanted, maxConnectionWindow, hasReceived ? .max : Self.firstConnectionWindow)
        guard connectionWindow <= (hasReceived ? min(size, openedSize) / 2 : size - 1) else { return nil }
        openedSize = size
        return size - exchange(&connectionWindow, with: size)
    }
}

/// The kinds of memory for which a connection that works has waited in vain. For a short time afterwards, connections that hold
/// such memory and make no progress are evicted.
struct Starvation {
    private var ends: [MemoryKind: NIODeadline] = [:]

    mutating func note(_ kind: MemoryKind, until end: NIODeadline) { ends[kind] = end }

    func includes(_ kind: MemoryKind, at now: NIODeadline) -> Bool { ends[kind].map { now < $0 } ?? false }
}

extension Channel {
    /// Since when the peer has taken no output, if this process has seen it take none since `earliest`.
    ///
    /// The kernel buffers megabytes, so only TCP can tell a slow reader from one that has stopped.
    func outputStalled(since earliest: NIODeadline, now: NIODeadline) -> NIODeadline {
        var since = earliest
        // On the channel's event loop the future is already complete. It fails for a Unix socket.
        (self as? any SocketOptionProvider)?.getTCPInfo().assumeIsolated().whenSuccess { info in
            since = max(since, now - .milliseconds(Int64(max(info.tcpi_last_data_sent, info.tcpi_last_ack_recv))))
        }
        return since
    }
}
