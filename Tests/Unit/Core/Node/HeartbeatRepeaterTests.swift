// What a member sends while it applies one long entry.

import MoonraftBase
import MoonraftRaftCore
import MoonraftReplica
import MoonraftThreads
import Testing

@testable import MoonraftNode

@Test func theLastHeartbeatToEachPeerIsRepeatedUntilTheRoleChanges() {
    func message(to peer: MemberID, _ body: Message.Body) -> PeerMessage {
        .raft(Message(from: 1, to: peer, term: 1, body: body))
    }
    let repeater = HeartbeatRepeater(interval: .milliseconds(100))
    let start = Instant.now
    repeater.sent(
        [
            message(to: 2, .heartbeat(commit: 0, round: 0)), message(to: 3, .heartbeat(commit: 0, round: 0)),
            message(to: 3, .timeoutNow),
        ], now: start)
    repeater.sent([message(to: 2, .heartbeat(commit: 0, round: 0))], now: start)
    #expect(repeater.due(now: start + .milliseconds(100)).isEmpty)
    #expect(repeater.due(now: start + .milliseconds(200)).map(\.to) == [3, 2])
    #expect(repeater.due(now: start + .milliseconds(250)).isEmpty)
    repeater.forget()
    #expect(repeater.due(now: start + .seconds(1)).isEmpty)
}
