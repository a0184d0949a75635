// One watcher of one stream.

import MoonraftBase
import MoonraftMVCC
import MoonraftRPC
import MoonraftStateMachine

/// A range that a client watches, and its progress.
///
/// A watcher is *synced* (gets every batch as it arrives), *unsynced* (reads history until it has caught up), *stalled* (its
/// stream accepts no more data; it becomes unsynced when the client reads again), or *streaming* (its stream sends it one large
/// revision). In every state, `nextRevision` is the first revision that it has not received. So a change of state can neither lose
/// nor repeat an event.
///
/// The hub's index holds the range, once for all of its watchers. The small fields come last, which avoids padding.
final class Watcher {
    enum State { case synced, unsynced, stalled, streaming, detached }

    let id: Int64
    /// The stream refers to the watcher too, until the watcher ends or the stream closes.
    let stream: any WatcherStream
    /// The user who created it, as it was then or as the plugins have mapped it since; nil if authentication was off.
    var caller: Caller?
    /// The start revision in the client's request; 0 means only new events.
    let requestedRevision: Int64
    var nextRevision: Int64
    /// While it is streaming: the first revision that it must read from history afterwards; `.max` if there is none.
    var firstMissedRevision = Int64.max
    /// Its entry in the hub's index of all watchers.
    var token: WatcherToken?
    /// Only the hub changes it. A watcher is detached before the hub adds it and after the hub removes it.
    var state = State.detached
    let variant: EventVariant
    let notifiesProgress: Bool
    let fragments: Bool
    /// Whether something was sent since the last progress tick.
    var wasNotifiedSinceTick = false

    init(
        id: Int64, stream: any WatcherStream, variant: EventVariant, notifiesProgress: Bool, fragments: Bool,
        caller: Caller?, requestedRevision: Int64, nextRevision: Int64
    ) {
        self.id = id
        self.stream = stream
        self.variant = variant
        self.notifiesProgress = notifiesProgress
        self.fragments = fragments
        self.caller = caller
        self.requestedRevision = requestedRevision
        self.nextRevision = nextRevision
    }

    /// Notes that the hub has passed a revision that may have events for this watcher. Only a streaming watcher needs that.
    func miss(_ revision: Int64) {
        if state == .streaming { firstMissedRevision = min(firstMissedRevision, max(revision, nextRevision + 1)) }
    }
}

/// The events that one watcher gets from a large revision. They stay in the store until they are sent.
struct PinnedEvents {
    let watcher: Watcher
    let range: WatchedRange
    let source: PinnedRevision
    /// From the first to the last event in the range.
    let positions: ClosedRange<Int64>
}

/// Sends events to the client of a watcher. Confined to the event loop.
protocol WatcherStream: AnyObject {
    /// Names the stream in an operator's lists.
    var id: UInt64 { get }
    /// The client's address without its port.
    var host: String { get }
    /// The client's address.
    var peer: String { get }
    /// The user or the address that pays for the stream.
    var client: Client { get }
    /// The account to which its watchers are charged.
    var memory: MemoryAccount? { get }
    /// Whether the client takes more data. If not, the stream calls ``WatchHub/resume(_:)`` when it does again.
    func takesEvents() -> Bool
    /// Sends the events of one or more whole revisions. Returns false and sends nothing if the client cannot take more data.
    func offer(_ watcher: Watcher, _ head: inout BatchHead, _ payload: EventPayload) -> Bool
    /// Called when a watcher must wait until the stream is writable. The stream then calls ``WatchHub/resume(_:)``.
    func stalled(_ watcher: Watcher)
    /// Sends the events of a large revision when the client takes them, and then calls ``WatchHub/streamed(_:eventCount:)``.
    func send(_ events: PinnedEvents)
    /// Ends one watcher, and tells its client why.
    func cancel(_ watcher: Watcher, _ reason: RPCStatus)
    /// Ends the stream with all of its watchers.
    func fail(_ status: RPCStatus)
    /// Called when a watcher still needs events from before `revision`, which have been compacted.
    func compacted(_ watcher: Watcher, key: [UInt8], _ revision: Int64)
    /// Called when the user of a watcher may no longer read its range.
    func rejected(_ watcher: Watcher, key: [UInt8], rangeEnd: [UInt8], _ status: RPCStatus)
}

/// A watcher, as code outside the API sees it. Confined to its event loop, and valid until that loop does other work.
package struct OpenWatcher {
    fileprivate let watcher: Watcher
    fileprivate let hub: WatchHub

    /// The ids of its stream, and of the watcher within that stream.
    package var id: (stream: UInt64, watcher: Int64) { (watcher.stream.id, watcher.id) }
    package var user: String? { watcher.stream.client.user }
    package var host: String { watcher.stream.host }
    /// The client's address with its port.
    package var peer: String { watcher.stream.peer }
    package var range: WatchedRange? { hub.group(of: watcher) }

    /// The revisions that it has not received yet; nil if it is synced.
    package var revisionsBehind: UInt64? {
        watcher.state == .synced ? nil : UInt64(clamping: hub.deliveredRevision - watcher.nextRevision + 1)
    }

    package func cancel(_ status: RPCStatus) { watcher.stream.cancel(watcher, status) }
}

extension WatchHub {
    var openWatchers: [OpenWatcher] { watchers.map { OpenWatcher(watcher: $0, hub: self) } }
}
