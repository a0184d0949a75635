// When the leader writes checkpoints of leases, to the millisecond, and what it reports about leases and their keys.
import Testing

@testable import MoonraftStateMachine

@Suite struct LeaseScheduleTests {
    private let machine = Machine()

    init() { machine.state.promote(now: machine.now, extendMilliseconds: 0) }

    private var deadline: Int64? { machine.state.nextLeaseDeadline?.milliseconds }

    @Test func aLeaseGetsACheckpointOnlyIfTwoSecondsAreLeftThen() {
        for ttl in [2, 3] as [Int64] { machine.grant(ttl, ttl: ttl) }
        #expect(deadline == 1000)
        machine.clock = 1000
        let expected = Command.leaseCheckpoint([(id: 3, remainingSeconds: 2)], clockMilliseconds: 1000)
        #expect(machine.checkpoint() == expected)
    }

    @Test func aRenewedLeaseGetsACheckpointAfterTwoThirdsOfItsTime() {
        machine.grant(1, ttl: 60)
        _ = machine.state.leaseRenew(1, now: machine.now)
        machine.clock = 39_999
        #expect(machine.checkpoint() == nil && deadline == 40_000)
        machine.clock = 40_000
        #expect(machine.checkpoint(isRejected: true) != nil && deadline == 41_000)
    }

    @Test func aNewLeaderTakesEveryLeaseForRenewed() {
        machine.grant(1, ttl: 60)
        machine.state.promote(now: machine.now, extendMilliseconds: 700)
        #expect(deadline == 40_700)
    }

    /// The pauses double while the leader is new. Then each is an eighth of the time that is left, up to five minutes.
    @Test(
        arguments: [(64, [1000, 1000, 2000, 4000, 7000]), (9000, [128_000, 256_000, 300_000])] as [(Int64, [Int64])])
    func theClockOfTheLeasesIsCarriedAtGrowingPauses(ttl: Int64, expected: [Int64]) throws {
        machine.grant(1, ttl: ttl)
        var pauses: [Int64] = []
        for _ in 0..<(ttl == 64 ? 5 : 11) {
            let due = try #require(deadline)
            pauses.append(due - machine.clock)
            machine.clock = due
            machine.apply(try #require(machine.checkpoint()))
        }
        #expect(Array(pauses.suffix(expected.count)) == expected)
    }

    @Test func anExpiredLeaseIsRevokedHalfASecondLaterAndGetsNoCheckpoint() {
        machine.grant(1, ttl: 5)
        machine.clock = 5000
        #expect(machine.checkpoint() == nil && deadline == 5500)
    }

    @Test func theTimeThatIsShownStaysBetweenNothingAndTheGrant() {
        machine.grant(1, ttl: 5)
        machine.state.promote(now: machine.now, extendMilliseconds: 3000)
        for (clock, left) in [(0, 5), (4000, 4), (20_000, 0)] as [(Int64, Int64)] {
            machine.clock = clock
            #expect(machine.state.leaseSummaries(1, now: machine.now).map(\.remainingSeconds) == [left])
            #expect(machine.secondsLeft(1) == left)
        }
    }

    @Test func ofTooManyKeysOnlyTheFirstAndTheLastAreListed() {
        machine.grant(1, ttl: 5)
        for key in ["b", "c", "a"] { machine.put(key, "", lease: 1) }
        #expect(
            machine.state.leaseKeys(1, .keys(atMost: 3))?.attached == .init(count: 3, keys: [[0x61], [0x62], [0x63]]))
        #expect(machine.state.leaseKeys(1, .keys(atMost: 2))?.attached == .init(count: 3, keys: [[0x61], [0x63]]))
        #expect(machine.state.leaseKeys(2, .keys(atMost: 2)) == nil)
    }

    @Test func theFirstAndTheLastKeyFollowTheLease() {
        machine.grant(1, ttl: 5)
        func ends() -> [[UInt8]]? { machine.state.leaseKeys(1, .keys(atMost: 2))?.attached.keys }
        for key in ["b", "c", "d"] { machine.put(key, "", lease: 1) }
        #expect(ends() == [bytes("b"), bytes("d")])
        for key in ["a", "e"] { machine.put(key, "", lease: 1) }
        #expect(ends() == [bytes("a"), bytes("e")])
        machine.delete("e")
        #expect(ends() == [bytes("a"), bytes("d")])
    }

    @Test func samplesBeginWithTheSamePrefixesAsTheKeys() throws {
        machine.grant(1, ttl: 5)
        let prefixes = ["", "/a/", "/a/1", "/a/17", "/b/2", "/c"].map(bytes)
        func kinds(_ keys: [[UInt8]]) -> Set<[Bool]> { Set(keys.map { key in prefixes.map { key.starts(with: $0) } }) }
        for step in 0..<900 {
            let key = "/\(["a", "b", "z"][step % 3])/\(step * 7919 % 31)"
            if step % 200 < 90 { machine.put(key, "", lease: 1) } else { machine.delete(key) }
            let keys = machine.keys(ofLease: 1).map(bytes)
            let samples = try #require(machine.state.leaseKeys(1, .samples(between: KeyBounds(prefixes: prefixes))))
                .guarded
            #expect(kinds(samples.keys) == kinds(keys) && samples.count == keys.count && samples.keys.count <= 11)
        }
    }

    @Test func leasesAreListedForWhoMayReadAllTheirKeys() {
        for (id, key) in [(1, "a"), (2, "b"), (2, "c")] as [(Int64, String)] {
            machine.grant(id, ttl: 5)
            machine.put(key, "", lease: id)
        }
        machine.add(user: "reader", AuthPermission(.read, "a", "d"))
        machine.add(user: "partial", AuthPermission(.read, "a", "c"))
        machine.add(user: "writer", AuthPermission(.write, "a", "d"))
        #expect(machine.state.leaseIDs(for: "writer") == [1, 2])
        machine.enableAuth()
        let users: [AuthName] = ["root", "reader", "partial", "writer", "stranger"]
        #expect(users.filter { machine.state.leaseIDs(for: Principal(name: $0)) == [1, 2] } == ["root", "reader"])
        #expect(users.filter { machine.state.mayUse(lease: 2, by: Principal(name: $0)) } == ["root", "writer"])
    }

    /// As in etcd, each key of a lease is one delete, and several make a transaction.
    @Test func aRevocationIsCountedByItsKeys() {
        for (id, key) in [(1, "a"), (2, "b"), (2, "c")] as [(Int64, String)] {
            machine.grant(id, ttl: 5)
            machine.put(key, "", lease: id)
        }
        var counted: [[UInt64]] = []
        for id in [1, 2] as [Int64] {
            machine.revoke(id)
            counted.append([machine.state.operations.deletes, machine.state.operations.transactions])
        }
        #expect(counted == [[1, 0], [3, 1]])
    }
}
