// The queues behind locks and elections: who comes next, who leaves, and what observers hear.

import Foundation
import MoonraftBase
import MoonraftBlockingClient
import MoonraftRPC
import MoonraftWire
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture

@Suite struct ElectionTests {
    private func exists(_ served: ServedNode, _ key: String) -> Bool { (try? served.read(key)) != nil }

    /// Begins a call with a new lease, and returns when it has its place in the queue `q`.
    private func enter(
        _ served: ServedNode, _ method: MoonraftAPI.Method, lease: Int64, _ value: String = ""
    ) throws -> BlockingStream {
        #expect(served.grantLease(lease) == .ok)
        let stream = try served.open(method, Encoded.campaign("q", lease: lease, value))
        #expect(eventually { exists(served, "q/" + String(lease, radix: 16)) })
        return stream
    }

    private func proclamation(_ leader: V3electionpb_LeaderKey, _ value: String) -> [UInt8] {
        V3electionpb_ProclaimRequest.with {
            $0.leader = leader
            $0.value = Data(value.utf8)
        }.encoded
    }

    private func resignation(_ leader: V3electionpb_LeaderKey) -> [UInt8] {
        V3electionpb_ResignRequest.with { $0.leader = leader }.encoded
    }

    /// A long queue is read on the range thread.
    @Test(arguments: [Int64(1), 2000])
    func aLockGoesToItsCallersInTheOrderOfTheirArrival(bound: Int64) throws {
        try withNode(options: { $0.maxLoopRangeKeys = bound }) { served in
            // Neighbours of the prefix are not in the queue.
            #expect(served.write("q") == .ok && served.write("q0") == .ok)
            var calls = try [Int64(0xff), 3, 2, 1].map { try enter(served, .lock, lease: $0) }[...]
            for key in ["q/ff", "q/3", "q/2", "q/1"] {
                let call = try #require(calls.first)
                calls.removeFirst()
                #expect(try call.take(V3lockpb_LockResponse.self).key.asText == key)
                #expect(calls.allSatisfy(served.isWaiting))
                #expect(served.call(.unlock, Encoded.name(key)) == .ok)
            }
        }
    }

    @Test func aCallerThatGivesUpLeavesTheQueueAndTheNextOneGoesOnWaiting() throws {
        try withNode { served in
            let holder = try enter(served, .lock, lease: 1)
            let impatient = try enter(served, .lock, lease: 2)
            let patient = try enter(served, .lock, lease: 3)
            #expect(try holder.end().status == .ok)
            impatient.cancel()
            #expect(eventually { !exists(served, "q/2") })
            #expect(served.isWaiting(patient) && exists(served, "q/1"))
            #expect(served.call(.leaseRevoke, Encoded.id(1)) == .ok)
            #expect(try patient.take(V3lockpb_LockResponse.self).key.asText == "q/3")
        }
    }

    @Test func aCallerThatWaitsWithAnOlderKeyTakesItAlongWhenItGivesUp() throws {
        try withNode { served in
            _ = try enter(served, .lock, lease: 1)
            #expect(served.grantLease(2) == .ok && served.call(.put, Encoded.put("q/2", lease: 2)) == .ok)
            let call = try served.open(.lock, Encoded.campaign("q", lease: 2))
            #expect(served.isWaiting(call))
            // Writes are applied in order, so the call has found its key after this one.
            #expect(served.write("later") == .ok)
            call.cancel()
            #expect(eventually { !exists(served, "q/2") })
        }
    }

    @Test(arguments: [true, false])
    func aCallerWhoseKeyWasReplacedWhileItWaitedGetsNothing(isLock: Bool) throws {
        try withNode { served in
            let method: MoonraftAPI.Method = isLock ? .lock : .campaign
            _ = try enter(served, method, lease: 1)
            let second = try enter(served, method, lease: 2)
            #expect(served.delete("q/2") == .ok && served.write("q/2") == .ok && served.delete("q/1") == .ok)
            let text = isLock ? "mutex: session is expired" : "election: session is expired"
            #expect(try second.end().status == RPCStatus(.unknown, text))
            #expect(exists(served, "q/2"))
        }
    }

    @Test func aLockWithoutALeaseGetsOneOfAMinute() throws {
        try withNode { served in
            let lock: V3lockpb_LockResponse = try served.ask(.lock, Encoded.campaign("q", lease: 0, "ignored"))
            let pair = try #require(try served.read(lock.key.asText))
            #expect(lock.key.asText == "q/" + String(pair.lease, radix: 16) && pair.value.isEmpty)
            let lease: Etcdserverpb_LeaseTimeToLiveResponse = try served.ask(.leaseTimeToLive, Encoded.id(pair.lease))
            #expect(lease.grantedTtl == 60)
        }
    }

    @Test func aCampaignNamesItsKeyAndASecondOneOnlyChangesTheValue() throws {
        try withNode { served in
            let first: V3electionpb_CampaignResponse = try enter(served, .campaign, lease: 26, "one").take()
            var key = V3electionpb_LeaderKey()
            key.name = Data("q".utf8)
            key.key = Data("q/1a".utf8)
            key.rev = 2
            key.lease = 26
            #expect(first.leader == key && first.header == served.header(2))
            for (value, version) in [("one", Int64(1)), ("two", 2)] {
                let again: V3electionpb_CampaignResponse = try served.ask(
                    .campaign, Encoded.campaign("q", lease: 26, value))
                let leader: V3electionpb_LeaderResponse = try served.ask(.leader, Encoded.name("q"))
                #expect(again.leader == key && leader.header == served.header(1 + version))
                #expect(leader.kv.value.asText == value && leader.kv.version == version && leader.kv.lease == 26)
            }
        }
    }

    @Test func aFormerLeaderCanNeitherSpeakNorResignForItsSuccessor() throws {
        try withNode { served in
            let old = try enter(served, .campaign, lease: 1, "old").take(V3electionpb_CampaignResponse.self).leader
            #expect(served.call(.resign, resignation(old)) == .ok)
            #expect(served.call(.leader, Encoded.name("q")) == RPCStatus(.unknown, "election: no leader"))
            #expect(served.call(.campaign, Encoded.campaign("q", lease: 1, "new")) == .ok)
            #expect(served.call(.proclaim, proclamation(old, "late")) == RPCStatus(.unknown, "election: not leader"))
            #expect(served.call(.resign, resignation(old)) == .ok)
            #expect(try served.read("q/1")?.value.asText == "new")
        }
    }

    @Test func badRequestsGetTheErrorsOfEtcd() throws {
        try withNode { served throws in
            let noLeader = RPCStatus(.unknown, "\"leader\" field must be provided")
            #expect(served.call(.proclaim) == noLeader && served.call(.resign) == noLeader)
            #expect(served.call(.unlock) == RPCStatus(.unknown, "etcdserver: key is not provided"))
            let noLease = RPCStatus(.unknown, "etcdserver: requested lease not found")
            let longest = String(repeating: "n", count: 64 << 10)
            #expect(served.call(.lock, Encoded.campaign(longest, lease: 9)) == noLease)
            #expect(served.call(.leader, Encoded.name(longest)).message == "election: no leader")
            for method in [MoonraftAPI.Method.lock, .campaign, .leader, .observe] {
                #expect(try served.outcome(method, Encoded.name(longest + "n")).code == .invalidArgument, "\(method)")
            }
        }
    }

    @Test func anObserverHearsEachValueOfEachLeaderAndNothingOfThoseWhoWait() throws {
        try withNode { served in
            let observer = try served.open(.observe, Encoded.name("q"))
            func heard() throws -> String {
                let response: V3electionpb_LeaderResponse = try observer.take()
                return "\(response.kv.key.asText) \(response.kv.value.asText) \(response.header.revision)"
            }
            let first = try enter(served, .campaign, lease: 2, "a").take(V3electionpb_CampaignResponse.self).leader
            #expect(try heard() == "q/2 a 2")
            let second = try enter(served, .campaign, lease: 1, "b")
            #expect(served.write("q/0") == .ok && served.delete("q/0") == .ok)
            #expect(served.call(.proclaim, proclamation(first, "c")) == .ok)
            #expect(try heard() == "q/2 c 6")
            #expect(served.call(.resign, resignation(first)) == .ok)
            #expect(try heard() == "q/1 b 7")
            // As in etcd, the header of a campaign is that of its beginning.
            let won: V3electionpb_CampaignResponse = try second.take()
            #expect(won.header.revision == 3 && won.leader.rev == 3)
            #expect(served.call(.resign, resignation(won.leader)) == .ok && served.write("q/5", "d") == .ok)
            #expect(try heard() == "q/5 d 9")
        }
    }

    @Test func anObserverThatPausesGetsThePresentLeaderAfterwards() throws {
        try withNode { served in
            #expect(served.write("q/1", "first") == .ok)
            let call = try InProcessCall(served, .observe, Encoded.name("q"))
            #expect(try call.take(V3electionpb_LeaderResponse.self).kv.version == 1)
            let last = 1 + (try call.clog(with: "q/1", of: served))
            #expect(served.write("q/1", "missed") == .ok && served.write("q/1", "present") == .ok)
            // After this response, the loop has seen the events of the earlier writes.
            #expect(served.write("later") == .ok)
            try call.read(true)
            let expected = Array(2...last) + [last + 2]
            let versions = try expected.map { _ in try call.take(V3electionpb_LeaderResponse.self).kv.version }
            #expect(versions == expected)
            try call.cancel()
        }
    }

    /// No event fits into this queue.
    @Test func waitingCallsReadTheStoreWhenEventsWereLost() throws {
        try withNode(options: { $0.eventQueueBytes = 1 }) { served in
            _ = try enter(served, .campaign, lease: 1, "a")
            let observer = try served.open(.observe, Encoded.name("q"))
            #expect(try observer.take(V3electionpb_LeaderResponse.self).kv.value.asText == "a")
            let second = try enter(served, .campaign, lease: 2, "b")
            #expect(served.isWaiting(second) && served.delete("q/1") == .ok)
            #expect(try second.end().status == .ok)
            #expect(try observer.take(V3electionpb_LeaderResponse.self).kv.value.asText == "b")
        }
    }
}
