// Locks and elections: the keys behind them, and the revisions that clients go on with.

import Foundation
import MoonraftBlockingClient
import MoonraftRPC
import MoonraftWire
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture

private let election = Data("e".utf8)

/// A leader that speaks still loses its place when its lease ends.
@Test func aProclamationStaysOnTheLeaseOfItsLeader() throws {
    try withNode { served in
        #expect(served.grantLease(7) == .ok)
        let campaign = V3electionpb_CampaignRequest.with {
            $0.name = election
            $0.lease = 7
            $0.value = Data("one".utf8)
        }
        let leader = try V3electionpb_CampaignResponse(
            serializedBytes: try served.response(.campaign, campaign.encoded)
        ).leader
        let proclamation = V3electionpb_ProclaimRequest.with {
            $0.leader = leader
            $0.value = Data("two".utf8)
        }
        #expect(served.call(.proclaim, proclamation.encoded) == .ok)
        let pair = try served.read("e/7")
        #expect(pair?.value == Data("two".utf8) && pair?.lease == 7)
    }
}

/// Who gets a lock reads what the last holder wrote, so the header must not be older than the end of its turn.
@Test func theHeaderOfALockIsOfTheTimeWhenItWasGiven() throws {
    try withNode { served in
        #expect(served.grantLease(1) == .ok && served.grantLease(2) == .ok)
        func lock(_ lease: Int64) -> [UInt8] {
            V3lockpb_LockRequest.with {
                $0.name = election
                $0.lease = lease
            }.encoded
        }
        let first = try V3lockpb_LockResponse(serializedBytes: try served.response(.lock, lock(1)))
        let waiting = served.client.openStream(Method.lock.path)
        waiting.send(lock(2))
        waiting.closeSend()
        #expect(eventually { (try? served.read("e/2")) != nil })
        #expect(served.write("work") == .ok)
        let unlock = V3lockpb_UnlockRequest.with { $0.key = first.key }
        let unlocked = try V3lockpb_UnlockResponse(
            serializedBytes: try served.response(.unlock, unlock.encoded))
        let second: V3lockpb_LockResponse? = try waiting.next()
        #expect(second?.header.revision == unlocked.header.revision)
    }
}
