import MoonraftBase
import MoonraftPluginRuntime
import MoonraftRPC
import NIOCore

/// What a request with tracked reads keeps from one evaluation to the next. Confined to the request's loop.
final class Attempts {
    /// How long a request without a deadline is evaluated again.
    static let defaultTimeout = TimeAmount.seconds(30)
    /// How much earlier than its client's deadline a request gives up at most, so the client still gets the reason.
    private static let maxMargin = TimeAmount.milliseconds(250)
    private static let shortestReservation = TimeAmount.milliseconds(20)
    private static let maxDoublings: UInt64 = 6
    /// After two losses all writers wait for a request. If it loses again, it takes longer than they are willing to wait.
    private static let maxLossesOfLargeRequest: UInt64 = 3

    let deadline: NIODeadline
    /// How many of its entries have had a conflict.
    private(set) var losses: UInt64 = 0
    /// The index of its first lost entry, or the next index when it first had to wait.
    var seniority: UInt64?
    /// Whether the next evaluation must not see pending writes.
    var needsAppliedState = false
    var footprint = ConflictQueue.Footprint()
    var sideEffects = SideEffects()
    /// The plugin whose reads are the reason to wait.
    var reader = ""
    /// How long its last evaluation took, if that was long enough to pause.
    var timeOfLargeRequest: TimeAmount?

    init(until deadline: NIODeadline) { self.deadline = deadline }

    convenience init(_ call: ServerCall) {
        let deadline = call.deadline.map {
            $0 - min(Self.maxMargin, .nanoseconds(($0 - call.arrivedAt).nanoseconds / 10))
        }
        self.init(until: deadline ?? .now() + Self.defaultTimeout)
    }

    /// How long the other members wait for its next entry if this one loses. Each loss doubles the time.
    ///
    /// - Parameter roundTrip: how long an entry of this member takes, which depends on its distance from the leader.
    func reservationMilliseconds(roundTrip: TimeAmount) -> UInt64 {
        UInt64(
            Duration(max(Self.shortestReservation, (roundTrip + (timeOfLargeRequest ?? .zero)) * 2)).wholeMilliseconds)
            << min(losses, Self.maxDoublings)
    }

    /// Records that its entry at this index has had a conflict.
    func lost(at index: UInt64, readBy plugin: String) {
        seniority = losses == 0 ? index : seniority
        losses += 1
        reader = plugin
        needsAppliedState = false
        footprint.settled = []
    }

    /// Set if a large request had better give up.
    var hopelessness: RPCStatus? {
        guard timeOfLargeRequest != nil, losses >= Self.maxLossesOfLargeRequest else { return nil }
        return RPCStatus(
            .aborted, plugin: reader,
            "the keys kept changing while its rules judged them; nothing is written, so delete fewer keys at once")
    }

    var timeout: RPCStatus {
        RPCStatus(
            .aborted, plugin: reader, "the keys that it reads kept changing until the deadline; nothing is written")
    }
}
