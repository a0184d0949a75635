// Property: a lease holds its keys until it is revoked, never ends early, and does end. Method: scenarios with a
// clock that the test moves.

import MoonraftKVCodec
import MoonraftMVCC
import Testing

@testable import MoonraftStateMachine

@Suite struct LeaseTests {
    /// A leader at time 0. Leases may be as short as a second and have no grace period.
    private func leader(
        _ change: (inout StateMachineConfiguration) -> Void = { _ in }
    ) -> Machine {
        var configuration = StateMachineConfiguration()
        configuration.leaseGraceMilliseconds = 0
        change(&configuration)
        let machine = Machine(configuration)
        machine.state.promote(now: machine.now, extendMilliseconds: 0)
        return machine
    }

    private func response(_ result: ApplyResult) throws -> (id: Int64, ttl: Int64) {
        try result.body.withUnsafeBytes { bytes in
            let fields = try NumberFields(bytes)
            return (fields[2], fields[3])
        }
    }

    // MARK: Grant

    @Test func aGrantReturnsItsIdAndTTL() throws {
        let machine = leader()
        let granted = machine.grant(7, ttl: 60)
        #expect(try response(granted) == (7, 60))
        #expect(granted.effect == .leaseGranted(id: 7, ttlSeconds: 60))
        #expect(granted.revision == 1)
        #expect(try response(machine.grant(-5, ttl: 1)) == (-5, 1))
        #expect(try response(machine.grant(8, ttl: 0)) == (8, 1))
        #expect(try response(machine.grant(9, ttl: .min)) == (9, 1))
        #expect(try response(machine.grant(10, ttl: 9_000_000_000)) == (10, 9_000_000_000))
    }

    @Test func aGrantIsRejectedForIdTTLAndExistence() {
        let machine = leader()
        #expect(machine.grant(0, ttl: 60).error == .leaseNotFound)
        #expect(machine.grant(1, ttl: 9_000_000_001).error == .leaseTTLTooLarge)
        #expect(machine.grant(1, ttl: .max).error == .leaseTTLTooLarge)
        #expect(machine.grant(1, ttl: 60).error == nil)
        #expect(machine.grant(1, ttl: 60).error == .leaseExists)
        #expect(machine.grant(1, ttl: .max).error == .leaseTTLTooLarge)
        #expect(machine.state.leaseIDs() == [1])
    }

    @Test func theListingIsByExpiryThenInTheOrderOfTheGrants() {
        let machine = leader()
        for (id, ttl) in [(9, 60), (2, 60), (5, 30), (7, 60)] as [(Int64, Int64)] {
            machine.grant(id, ttl: ttl)
        }
        #expect(machine.state.leaseIDs() == [5, 9, 2, 7])
    }

    @Test func aSummaryKeepsTheKeysThatItsLeaseHad() {
        let machine = leader()
        machine.grant(1, ttl: 50)
        machine.grant(2, ttl: 60)
        machine.put("a", "1", lease: 2)
        machine.clock += 40_000
        let summaries = machine.state.leaseSummaries(9, now: machine.now).sorted { $0.id < $1.id }
        machine.put("b", "1", lease: 2)
        #expect(summaries.map(\.remainingSeconds) == [10, 20])
        #expect(summaries.map(\.keys) == [[], [Array("a".utf8)]])
        #expect(machine.state.leaseSummaries(1, now: machine.now).count == 1)
    }

    // MARK: Keys

    @Test func keysAttachMoveAndDetach() {
        let machine = leader()
        machine.grant(1, ttl: 60)
        machine.grant(2, ttl: 60)
        machine.put("b", "1", lease: 1)
        machine.put("a", "1", lease: 1)
        machine.put("c", "1", lease: 1)
        #expect(machine.keys(ofLease: 1) == ["a", "b", "c"])
        machine.put("b", "2", lease: 2)
        #expect(machine.keys(ofLease: 1) == ["a", "c"])
        #expect(machine.keys(ofLease: 2) == ["b"])
        machine.put("c", "2")
        #expect(machine.keys(ofLease: 1) == ["a"])
        machine.put("a", "2", lease: 1)
        #expect(machine.keys(ofLease: 1) == ["a"])
        machine.delete("a", "c")
        #expect(machine.keys(ofLease: 1) == [])
        #expect(machine.keys(ofLease: 2) == [])
        machine.put("a", "3", lease: 2)
        #expect(machine.keys(ofLease: 2) == ["a"])
    }

    @Test func revokingDeletesAllKeysInOneRevisionInOrder() throws {
        let machine = leader()
        machine.grant(1, ttl: 60)
        for key in ["c", "a", "d", "b"] { machine.put(key, "1", lease: key == "d" ? 0 : 1) }
        let result = machine.revoke(1)
        #expect(result.error == nil)
        #expect(result.body.isEmpty)
        #expect(result.revision == 6)
        #expect(result.effect == .leaseRevoked(id: 1, expired: false, keys: 3))
        let events = try #require(result.events)
        #expect(events.revision == 6)
        #expect(events.events.map { text(events.bytes[$0.key]) } == ["a", "b", "c"])
        #expect(events.events.allSatisfy { $0.isDelete })
        #expect(try machine.pairs() == "[d=1(c4 m4 v1)]")
        #expect(machine.revoke(1).error == .leaseNotFound)
        #expect(machine.put("a", "1", lease: 1).error == .leaseNotFound)
    }

    @Test func revokingALeaseWithoutKeysKeepsTheRevision() {
        let machine = leader()
        machine.grant(1, ttl: 60)
        let result = machine.revoke(1, expired: true)
        #expect(result.revision == 1)
        #expect(result.events == nil)
        #expect(result.effect == .leaseRevoked(id: 1, expired: true, keys: 0))
    }

    // MARK: Expiry

    @Test func aLeaseExpiresAtItsTimeAndNotBefore() {
        let machine = leader()
        machine.clock = 1000
        machine.grant(1, ttl: 5)
        machine.put("a", "1", lease: 1)
        machine.put("b", "1", lease: 1)
        #expect(machine.state.lessor.nextRevocation == LeaseTime(milliseconds: 6000))
        machine.clock = 5999
        #expect(machine.state.expiredLeases(now: machine.now, max: 100) == [])
        #expect(machine.secondsLeft(1) == 0)
        machine.clock = 6000
        #expect(machine.state.expiredLeases(now: machine.now, max: 100) == [1])
        #expect(machine.state.leaseRenew(1, now: machine.now) == .expired)
        let result = machine.revoke(1, expired: true)
        #expect(result.events?.reason == .leaseExpired)
        #expect(result.events?.events.count == 2)
        #expect(machine.state.leaseIDs() == [])
        machine.clock = 60_000
        #expect(machine.state.expiredLeases(now: machine.now, max: 100) == [])
        #expect(machine.state.lessor.nextRevocation == nil)
    }

    /// Some clients renew a lease only when its TTL is over, and etcd accepts that.
    @Test func aLeaseCanBeRenewedInItsGrace() {
        let machine = leader { $0.leaseGraceMilliseconds = 500 }
        machine.grant(1, ttl: 2)
        machine.clock = 2499
        #expect(machine.state.expiredLeases(now: machine.now, max: 9) == [])
        #expect(machine.secondsLeft(1) == 0)
        #expect(machine.state.leaseRenew(1, now: machine.now) == .renewed(ttlSeconds: 2))
        machine.clock += 2499
        #expect(machine.state.expiredLeases(now: machine.now, max: 9) == [])
        machine.clock += 1
        #expect(machine.state.expiredLeases(now: machine.now, max: 9) == [1])
        #expect(machine.state.leaseRenew(1, now: machine.now) == .expired)
    }

    @Test func renewingPutsTheExpiryOff() {
        let machine = leader()
        machine.grant(1, ttl: 5)
        for _ in 0..<10 {
            machine.clock += 4999
            #expect(machine.state.expiredLeases(now: machine.now, max: 9) == [])
            #expect(machine.state.leaseRenew(1, now: machine.now) == .renewed(ttlSeconds: 5))
            #expect(machine.secondsLeft(1) == 5)
        }
        machine.clock += 2500
        #expect(machine.secondsLeft(1) == 2)
        machine.clock += 2499
        #expect(machine.state.expiredLeases(now: machine.now, max: 9) == [])
        machine.clock += 1
        #expect(machine.state.expiredLeases(now: machine.now, max: 9) == [1])
        #expect(machine.state.leaseRenew(2, now: machine.now) == .notFound)
    }

    @Test func timeToLiveOfAnUnknownLeaseIsNil() {
        let machine = leader()
        #expect(machine.state.leaseTimeToLive(1, now: machine.now, withKeys: true) == nil)
        machine.grant(1, ttl: 60)
        machine.put("a", "", lease: 1)
        machine.clock = 100
        #expect(
            machine.state.leaseTimeToLive(1, now: machine.now, withKeys: false)
                == LeaseStatus(grantedTTLSeconds: 60, remainingSeconds: 59, keys: []))
    }

    /// etcd issue 10686.
    @Test func aRevocationThatCameToNothingIsAskedForAgain() {
        let machine = leader()
        machine.grant(1, ttl: 1)
        machine.clock = 1000
        #expect(machine.state.expiredLeases(now: machine.now, max: 9) == [1])
        for clock in [1001, 2000, 3999] as [Int64] {
            machine.clock = clock
            #expect(machine.state.expiredLeases(now: machine.now, max: 9) == [])
        }
        #expect(machine.state.nextLeaseDeadline == LeaseTime(milliseconds: 4000))
        machine.clock = 4000
        #expect(machine.state.expiredLeases(now: machine.now, max: 9) == [1])
        machine.clock = 6999
        #expect(machine.state.expiredLeases(now: machine.now, max: 9) == [])
        machine.clock = 7000
        #expect(machine.state.expiredLeases(now: machine.now, max: 9) == [1])
    }

    @Test func outstandingRevocationsAreBoundedButRetriesPass() {
        let machine = leader { $0.outstandingLeaseRevokes = 3 }
        for id in 1...10 as ClosedRange<Int64> { machine.grant(id, ttl: id < 6 ? 1 : 2) }
        machine.clock = 10_000
        #expect(machine.state.expiredLeases(now: machine.now, max: 2) == [1, 2])
        #expect(machine.state.expiredLeases(now: machine.now, max: 2) == [3])
        #expect(machine.state.expiredLeases(now: machine.now, max: 2) == [])
        #expect(machine.state.nextLeaseDeadline == LeaseTime(milliseconds: 13_000))
        machine.revoke(2, expired: true)
        #expect(machine.state.expiredLeases(now: machine.now, max: 2) == [4])
        machine.clock = 13_000
        #expect(machine.state.expiredLeases(now: machine.now, max: 9) == [1, 3, 4])
        // A client may revoke a lease that is already being revoked.
        machine.revoke(3)
        machine.revoke(1)
        #expect(machine.state.expiredLeases(now: machine.now, max: 9) == [5, 6])
        for id in [4, 5, 6] as [Int64] { machine.revoke(id, expired: true) }
        #expect(machine.state.expiredLeases(now: machine.now, max: 9) == [7, 8, 9])
    }

    /// Clients' writes wait behind these entries, so the number of keys that they delete is limited.
    @Test func keysCountAgainstTheBoundOnRevocations() {
        let machine = leader { $0.outstandingLeaseRevokes = 10 }
        for id in 1...5 as ClosedRange<Int64> {
            machine.grant(id, ttl: 1)
            for key in 0..<(id == 3 ? 100 : 4) { machine.put("\(id)/\(key)", "", lease: id) }
        }
        machine.clock = 1000
        #expect(machine.state.expiredLeases(now: machine.now, max: 9) == [1, 2])
        machine.revoke(1, expired: true)
        // One lease always passes, however many keys it has.
        #expect(machine.state.expiredLeases(now: machine.now, max: 9) == [3])
        machine.revoke(2, expired: true)
        #expect(machine.state.expiredLeases(now: machine.now, max: 9) == [])
        machine.revoke(3, expired: true)
        #expect(machine.state.expiredLeases(now: machine.now, max: 9) == [4, 5])
    }

    @Test func manyLeasesExpireInOrderAndAllInTheEnd() {
        let machine = leader { $0.outstandingLeaseRevokes = 1000 }
        var random = SplitMix(seed: 5)
        for id in 1...2000 as ClosedRange<Int64> {
            machine.grant(id, ttl: Int64(1 + random.below(30)))
        }
        var renewed: [Int64: Int64] = [:]
        var gone: [Int64] = []
        while machine.state.leaseCount > 0, machine.clock < 200_000 {
            machine.clock += 50
            for _ in 0..<3 where machine.clock < 20_000 {
                let id = Int64(1 + random.below(2000))
                if case .renewed(let ttl) = machine.state.leaseRenew(id, now: machine.now) {
                    renewed[id] = machine.clock + ttl * 1000
                }
            }
            for id in machine.state.expiredLeases(now: machine.now, max: 64) {
                #expect(machine.clock >= renewed[id] ?? 1000)
                gone.append(id)
                machine.revoke(id, expired: true)
            }
        }
        #expect(gone.count == 2000)
        #expect(Set(gone).count == 2000)
        #expect(machine.clock < 60_000)
    }

    @Test func queuesDoNotGrowWithLeasesThatComeAndGo() throws {
        let machine = leader()
        machine.grant(1, ttl: 9_000_000_000)
        for id in 2...3000 as ClosedRange<Int64> {
            machine.grant(id, ttl: 9_000_000_000)
            machine.revoke(id)
        }
        // A client that renews late again and again, so that a checkpoint must be undone each time.
        for _ in 0..<1000 {
            machine.clock += 7_000_000_000_000
            machine.checkpoint().map { _ = machine.apply($0) }
            if case .checkpointFirst(let entry) = machine.state.leaseRenew(1, now: machine.now) {
                machine.apply(entry)
                _ = machine.state.leaseRenew(1, now: machine.now)
            }
        }
        #expect(machine.state.lessor.queuedCount < 400)
        // The remaining ones are still in order.
        machine.grant(5000, ttl: 1)
        machine.clock += 1000
        #expect(machine.state.expiredLeases(now: machine.now, max: 9) == [5000])
    }

    // MARK: Leadership

    @Test func withoutLeadershipNothingExpires() {
        let machine = leader()
        machine.grant(1, ttl: 5)
        machine.state.demote()
        machine.grant(2, ttl: 5)
        machine.clock = 1_000_000
        #expect(machine.state.expiredLeases(now: machine.now, max: 9) == [])
        #expect(machine.checkpoint() == nil)
        #expect(machine.state.leaseRenew(1, now: machine.now) == .notLeader)
        #expect(machine.secondsLeft(1) == nil)
        #expect(machine.state.nextLeaseDeadline == nil)

        machine.state.promote(now: machine.now, extendMilliseconds: 1500)
        machine.clock += 6499
        #expect(machine.state.expiredLeases(now: machine.now, max: 9) == [])
        machine.clock += 1
        #expect(machine.state.expiredLeases(now: machine.now, max: 9) == [1, 2])
    }

    @Test func aNewTermForgetsRevocationsOnTheirWay() {
        let machine = leader { $0.outstandingLeaseRevokes = 1 }
        machine.grant(1, ttl: 1)
        machine.grant(2, ttl: 9)
        machine.clock = 1000
        #expect(machine.state.expiredLeases(now: machine.now, max: 9) == [1])
        machine.state.promote(now: machine.now, extendMilliseconds: 0)
        #expect(machine.state.leaseRenew(1, now: machine.now) == .renewed(ttlSeconds: 1))
        machine.clock = 2000
        #expect(machine.state.expiredLeases(now: machine.now, max: 9) == [1])
    }

    // MARK: Checkpoints

    /// The contents of a checkpoint command, as `id:seconds`.
    private func checkpoints(_ entry: [UInt8]?) throws -> [String] {
        guard let entry else { return [] }
        return try entry.dropFirst(4).withUnsafeBytes { bytes in
            var reader = ProtoReader(bytes)
            var lines: [String] = []
            while let tag = try reader.next() {
                let fields = try NumberFields(try reader.slice(tag))
                lines.append("\(fields[1]):\(fields[2])")
            }
            return lines
        }
    }

    @Test func aSilentLeaseGetsOneCheckpointAndThenTheClockIsCarried() throws {
        let machine = leader()
        machine.grant(1, ttl: 60)
        machine.grant(2, ttl: 2)
        machine.clock = 999
        #expect(machine.checkpoint() == nil)
        machine.clock = 1100
        let first = try #require(machine.checkpoint())
        // Lease 0 is the clock. The remaining time is rounded up, and a lease of two seconds is too short for a
        // checkpoint.
        #expect(try checkpoints(first) == ["0:1100", "1:59"])
        #expect(machine.apply(first).effect == .leasesCheckpointed(count: 1))
        var written: [String] = []
        while machine.clock < 60_000 {
            machine.clock += 100
            guard let entry = machine.checkpoint() else { continue }
            written += try checkpoints(entry)
            machine.apply(entry)
        }
        #expect(written.allSatisfy { $0.hasPrefix("0:") })
        #expect(written.first == "0:1100" && written.last == "0:1000")
        #expect(written.contains { $0.hasPrefix("0:4") } && written.count < 30)
    }

    @Test func anIdleLeaderWritesNothing() {
        let machine = leader()
        machine.grant(1, ttl: 3600)
        machine.clock = 1000
        machine.checkpoint().map { _ = machine.apply($0) }
        machine.revoke(1)
        machine.clock = 4_000_000
        #expect(machine.checkpoint() == nil)
        #expect(machine.state.expiredLeases(now: machine.now, max: 9) == [])
        #expect(machine.state.nextLeaseDeadline == nil)
    }

    /// A client that renews at a third of the TTL never waits for the log.
    @Test func aLeaseThatIsKeptAliveNeedsNoCheckpoint() {
        let machine = leader()
        machine.grant(1, ttl: 30)
        for _ in 0..<50 {
            #expect(machine.state.leaseRenew(1, now: machine.now) == .renewed(ttlSeconds: 30))
            for _ in 0..<100 {
                machine.clock += 100
                #expect(machine.checkpoint() == nil)
            }
        }
    }

    /// Each renewal is up to a quarter early or late, and the leader changes in between.
    @Test(arguments: [2, 3, 5, 6, 10, 30, 3600, 9_000_000] as [Int64])
    func aLeaseThatIsRenewedAtHalfOfItsTTLCostsNoEntry(ttl: Int64) {
        let machine = leader()
        machine.grant(1, ttl: ttl)
        for (round, percent) in ([100, 125, 75, 125, 125, 100, 110] as [Int64]).enumerated() {
            #expect(machine.state.leaseRenew(1, now: machine.now) == .renewed(ttlSeconds: ttl))
            if round == 3 { machine.state.promote(now: machine.now, extendMilliseconds: 0) }
            machine.clock += 1000 * ttl / 2 * percent / 100
            #expect(machine.checkpoint() == nil)
        }
    }

    @Test func oneCommandHoldsABoundedNumberOfCheckpoints() throws {
        let machine = leader { $0.leaseCheckpointsPerCommand = 10 }
        for id in 1...25 as ClosedRange<Int64> { machine.grant(id, ttl: 1000) }
        machine.clock = 1000
        var sizes: [Int] = []
        while let entry = machine.checkpoint() {
            sizes.append(try checkpoints(entry).filter { !$0.hasPrefix("0:") }.count)
        }
        #expect(sizes == [10, 10, 5])
    }

    @Test func renewingTakesACheckpointBackBeforeTheResponse() throws {
        let machine = leader()
        machine.grant(1, ttl: 1000)
        machine.clock = 400_000
        let entry = try #require(machine.checkpoint())

        // While the command is on its way, a renewal must not get a response either.
        let renewal = machine.state.leaseRenew(1, now: machine.now)
        guard case .checkpointFirst(let clear) = renewal else {
            Issue.record("\(renewal)")
            return
        }
        #expect(try checkpoints(clear) == ["1:0"])
        machine.apply(entry)
        #expect(machine.state.leaseRenew(1, now: machine.now) == .checkpointFirst(clear))
        machine.apply(clear)
        #expect(machine.state.leaseRenew(1, now: machine.now) == .renewed(ttlSeconds: 1000))

        // The response to the client also holds for the next leader.
        machine.state.promote(now: machine.now, extendMilliseconds: 0)
        #expect(machine.secondsLeft(1) == 1000)
        // The next checkpoint is written as usual.
        machine.clock += 700_000
        #expect(try checkpoints(machine.checkpoint()).last == "1:300")
    }

    /// The log may be delayed for any time between the commands about a lease.
    @Test func aRenewalWaitsForEveryCheckpointInTheLog() throws {
        let machine = leader()
        machine.grant(1, ttl: 100)
        machine.clock = 1000
        let first = try #require(machine.checkpoint())
        machine.apply(first)
        guard case .checkpointFirst(let clear) = machine.state.leaseRenew(1, now: machine.now) else {
            Issue.record("renewed over a checkpoint")
            return
        }
        // Two clients renew. The command for the first takes long, and the lease looks idle again.
        machine.apply(clear)
        machine.clock = 5000
        let second = try #require(machine.checkpoint())
        machine.apply(clear)
        #expect(machine.state.leaseRenew(1, now: machine.now) == .checkpointFirst(clear))
        machine.apply(second)
        #expect(machine.state.leaseRenew(1, now: machine.now) == .checkpointFirst(clear))
    }

    @Test func aCheckpointThatTheLogRejectedIsNotTheLast() throws {
        let machine = leader()
        machine.grant(1, ttl: 500)
        machine.clock = 1000
        #expect(try checkpoints(machine.checkpoint(isRejected: true)) == ["0:1000", "1:499"])
        // There is no checkpoint in the log, so a renewal gets a response at once.
        #expect(machine.state.leaseRenew(1, now: machine.now) == .renewed(ttlSeconds: 500))
        machine.clock = 401_000
        #expect(try checkpoints(machine.checkpoint()) == ["0:401000", "1:100"])
    }

    @Test func checkpointsOfUnknownLeasesPassAndWildNumbersAreTamed() throws {
        let machine = leader()
        machine.grant(1, ttl: 60)
        machine.grant(2, ttl: 60)
        let result = machine.apply(
            Command.leaseCheckpoint([
                (id: 99, remainingSeconds: 5), (id: 1, remainingSeconds: .max),
                (id: 2, remainingSeconds: .min),
            ]))
        #expect(result.effect == .leasesCheckpointed(count: 2))
        machine.state.promote(now: machine.now, extendMilliseconds: 0)
        #expect(machine.secondsLeft(1) == 60)
        #expect(machine.secondsLeft(2) == 60)
    }

    // MARK: Restart

    /// etcd issues 13205, 14253.
    @Test func aRestartKeepsLeasesKeysAndTheRestOfTheirTime() throws {
        var machine = leader()
        machine.grant(1, ttl: 1000)
        machine.grant(2, ttl: 1000)
        machine.grant(3, ttl: 5)
        machine.put("a", "1", lease: 1)
        machine.put("b", "1", lease: 1)
        machine.commit()
        machine.put("b", "2", lease: 2)
        machine.put("c", "1", lease: 2)
        machine.delete("c")
        machine.clock = 300_000
        machine.apply(Command.leaseCheckpoint([(id: 1, remainingSeconds: 700)]))
        machine.revoke(3)

        machine = try machine.restarted()
        #expect(machine.state.leaseIDs() == [1, 2])
        #expect(machine.keys(ofLease: 1) == ["a"])
        #expect(machine.keys(ofLease: 2) == ["b"])
        #expect(machine.secondsLeft(1) == nil)
        machine.clock = 7_000_000
        #expect(machine.state.expiredLeases(now: machine.now, max: 9) == [])

        machine.state.promote(now: machine.now, extendMilliseconds: 1000)
        #expect(machine.secondsLeft(1) == 701)
        #expect(machine.secondsLeft(2) == 1000, "no more than it was granted for")
        machine.clock += 701_000
        #expect(machine.state.expiredLeases(now: machine.now, max: 9) == [1])
        #expect(machine.revoke(1, expired: true).events?.events.count == 1)
        #expect(try machine.pairs() == "[b=2(c3 m4 v2 l2)]")
    }

    /// etcd writes its checkpoints without a time.
    @Test func aLeaseThatEtcdCheckpointedDoesNotEndEarly() throws {
        var machine = leader()
        machine.grant(1, ttl: 60)
        machine.apply(Command.leaseCheckpoint([(id: 1, remainingSeconds: 50)], clockMilliseconds: 45_000))
        machine.commit()
        var record = ByteWriter()
        for (field, value) in [(1, 1), (2, 60), (3, 50)] { record.int64(UInt32(field), Int64(value)) }
        machine.backend.put(.lease, [0, 0, 0, 0, 0, 0, 0, 1], record.bytes)

        machine = try Machine(restoring: machine.backend)
        machine.apply(Command.leaseCheckpoint([], clockMilliseconds: 10_000))
        machine.state.promote(now: machine.now, extendMilliseconds: 0)
        #expect(machine.secondsLeft(1) == 40)
        machine = try machine.restarted()
        machine.state.promote(now: machine.now, extendMilliseconds: 0)
        #expect(machine.secondsLeft(1) == 40)
    }

    @Test func aRestartedMemberEvaluatesTheFirstCheckpointLikeTheOthers() throws {
        let running = leader()
        running.grant(1, ttl: 60)
        running.apply(Command.leaseCheckpoint([(id: 1, remainingSeconds: 50)]))
        running.apply(Command.leaseCheckpoint([], clockMilliseconds: 10_000))
        let restarted = try running.restarted()
        for machine in [running, restarted] {
            machine.state.promote(now: machine.now, extendMilliseconds: 0)
            #expect(machine.secondsLeft(1) == 40)
        }
    }

    /// etcd issue 14253. The leader changes repeatedly, and every second new leader starts from its disk.
    @Test(arguments: [5, 12, 25]) func aLeaseThatNobodyRenewsEndsOverAllRestarts(secondsBetween: Int64) throws {
        var machine = leader()
        machine.grant(1, ttl: 60)
        var ended: Int64?
        var restarts: Int64 = 0
        while ended == nil, machine.clock < 600_000 {
            machine.clock += 100
            machine.checkpoint().map { _ = machine.apply($0) }
            for id in machine.state.expiredLeases(now: machine.now, max: 9) {
                ended = machine.clock
                machine.revoke(id, expired: true)
            }
            if machine.clock % (1000 * secondsBetween) == 0 {
                restarts += 1
                if restarts.isMultiple(of: 2) { machine = try machine.restarted() }
                machine.state.promote(now: machine.now, extendMilliseconds: 1000)
            }
        }
        // Each restart costs the extension, and the time since the clock was last written to the log.
        let late = try #require(ended) - 60_000
        #expect((0...restarts * 1000 + 15_000).contains(late))
    }

    /// etcd issue 14253.
    @Test func noLeaseEndsBeforeItsReportedTTLWhateverFails() {
        // Random renewals, checkpoints that are applied late or lost, and changes of leader: a lease never expires
        // before the last TTL that a client was told is over.
        var random = SplitMix(seed: 42)
        let machine = leader {
            $0.leaseCheckpointIntervalMilliseconds = 10_000
            $0.outstandingLeaseRevokes = 100
        }
        let ids = Array(1...20 as ClosedRange<Int64>)
        var promised: [Int64: Int64] = [:]
        // Commands in the leader's log that are not applied yet.
        var pipeline: [[UInt8]] = []
        for id in ids {
            machine.grant(id, ttl: 30)
            promised[id] = 30_000
        }
        var revoked = 0
        for _ in 0..<20_000 {
            machine.clock += Int64(random.below(300))
            switch random.below(10) {
            case 0...3:
                let id = ids[random.below(20)]
                switch machine.state.leaseRenew(id, now: machine.now) {
                case .renewed(let ttl): promised[id] = machine.clock + ttl * 1000
                case .checkpointFirst(let entry): pipeline.append(entry)
                case .notFound, .expired, .notLeader: break
                }
            case 4:
                let isRejected = random.chance(10)
                if let entry = machine.checkpoint(isRejected: isRejected), !isRejected { pipeline.append(entry) }
            case 5, 6:
                if !pipeline.isEmpty { machine.apply(pipeline.removeFirst()) }
            case 7 where random.chance(3):
                // A new leader. It has the first part of the old leader's log.
                for entry in pipeline.prefix(random.below(pipeline.count + 1)) { machine.apply(entry) }
                pipeline = []
                machine.state.demote()
                machine.state.promote(now: machine.now, extendMilliseconds: 0)
            default:
                for id in machine.state.expiredLeases(now: machine.now, max: 5) {
                    #expect(machine.clock >= promised[id] ?? 0)
                    // The log is applied in order.
                    pipeline.forEach { machine.apply($0) }
                    pipeline = []
                    machine.revoke(id, expired: true)
                    revoked += 1
                    machine.grant(id, ttl: 30)
                    promised[id] = machine.clock + 30_000
                }
            }
        }
        #expect(revoked > 100)
    }
}
