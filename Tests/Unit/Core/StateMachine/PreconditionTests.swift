// Property: a command whose precondition is not met changes nothing, and all others change what they would change without
// preconditions. Totals after a command are compared with what the store has after random commands.

import MoonraftKVCodec
import MoonraftMVCC
import MoonraftTestScale
import Testing

@testable import MoonraftStateMachine

extension Machine {
    /// Applies a command with preconditions.
    @discardableResult
    func apply(_ entry: [UInt8], requiring preconditions: Precondition...) -> ApplyResult {
        apply(Command.requiring(Precondition.encode(preconditions), for: entry))
    }

    fileprivate func put(_ key: String, _ value: String = "", if condition: Condition) -> ApplyError? {
        apply(Command.encode(kind: .put, body: Put(key, value).message), requiring: Precondition([condition])).error
    }

    fileprivate func total(_ key: [UInt8], _ end: [UInt8]) -> LiveTotal {
        key.withUnsafeBytes { key in end.withUnsafeBytes { store.total(key: key, rangeEnd: $0) } }
    }
}

extension Condition {
    fileprivate init(_ kind: Kind, _ key: String, _ end: String = "", _ limit: Int64 = 0) {
        self.init(kind, key: bytes(key), rangeEnd: bytes(end), limit: limit)
    }
}

@Suite struct PreconditionTests {
    @Test func preconditionsStandBetweenCallerAndBody() throws {
        let caller = Caller(user: "u", revision: 3)
        for sender in [nil, caller] {
            let plain = Command.encode(kind: .put, body: [7, 8], caller: sender)
            let entry = Command.requiring([5, 6], for: plain)
            let middle: [UInt8] = sender == nil ? [] : [3, 1, UInt8(ascii: "u")]
            #expect(entry == [1, 1, 0, sender == nil ? 4 : 6] + middle + [2, 5, 6, 7, 8])
            for bytes in [entry, Command.tagged(entry, tag: [UInt8](1...16))] {
                try bytes.withUnsafeBytes { bytes in
                    let command = try Command.parse(bytes)
                    #expect([UInt8](command.preconditions) == [5, 6])
                    #expect([UInt8](command.body) == [7, 8])
                    #expect(command.caller.count == middle.count)
                }
            }
            #expect(Command.bodySize(of: entry) == 2)
        }
    }

    @Test func keysNeedAShortLease() {
        let machine = Machine()
        for (id, seconds) in [(7, 60), (8, 61)] as [(Int64, Int64)] {
            machine.apply(Command.leaseGrant(id: id, ttlSeconds: seconds))
        }
        let short = Condition(.leaseAtMost, "l/", "l0", 60)
        func put(_ put: Put) -> ApplyError? {
            machine.apply(Command.encode(kind: .put, body: put.message), requiring: Precondition([short])).error
        }
        #expect(put(Put("l/a", "")) == .preconditionNotMet)
        #expect(put(Put("l/a", "", lease: 8)) == .preconditionNotMet)
        #expect(put(Put("l/a", "", lease: 9)) == .preconditionNotMet)
        #expect(put(Put("l/a", "", lease: 7)) == nil)
        #expect(put(Put("l/a", "", ignoreLease: true)) == nil)
        #expect(put(Put("other", "")) == nil)
    }

    @Test func atMostThreeKeysBelowAPrefix() {
        let machine = Machine()
        let few = Condition(.keysAtMost, "t/", "t0", 3)
        #expect((1...3).map { machine.put("t/\($0)", if: few) } == [nil, nil, nil])
        #expect(machine.put("t/4", if: few) == .preconditionNotMet)
        #expect(machine.store.currentRevision == 4)
        // An existing key can be written, and another prefix has its own limit.
        #expect(machine.put("t/3", "new", if: few) == nil)
        #expect(machine.put("s/1", if: few) == nil)
        machine.delete("t/1")
        #expect(machine.put("t/4", if: few) == nil)
    }

    @Test func aLimitThatIsExceededAlreadyAllowsWhatDoesNotMakeItWorse() {
        let machine = Machine()
        for key in 1...5 { machine.put("t/\(key)", "12345") }
        let keys = Condition(.keysAtMost, "t/", "t0", 2)
        let size = Condition(.bytesAtMost, "t/", "t0", 10)
        #expect(machine.put("t/5", "12345", if: keys) == nil)
        #expect(machine.put("t/6", if: keys) == .preconditionNotMet)
        #expect(machine.put("t/5", "1234", if: size) == nil)
        #expect(machine.put("t/5", "12345", if: size) == .preconditionNotMet)
    }

    @Test func theBytesOfKeysAndValuesCount() {
        let machine = Machine()
        let size = Condition(.bytesAtMost, "t/", "t0", 10)
        #expect(machine.put("t/1", "1234567", if: size) == nil)
        #expect(machine.put("t/1", "12345678", if: size) == .preconditionNotMet)
        #expect(machine.put("t/2", if: size) == .preconditionNotMet)
    }

    @Test func comparesAndPresence() {
        let machine = Machine()
        let absent = Condition(.absent, "lock")
        let held = Condition(comparison: Compare("lock", "", Outcome.equal, .value("me")).message)
        #expect(machine.put("x", if: Condition(.present, "lock")) == .preconditionNotMet)
        #expect(machine.put("lock", "me", if: absent) == nil)
        #expect(machine.put("lock", "you", if: absent) == .preconditionNotMet)
        #expect(machine.put("x", "1", if: held) == nil)
        machine.put("lock", "you")
        #expect(machine.put("x", "2", if: held) == .preconditionNotMet)
        #expect(machine.put("x", "3", if: Condition(.present, "lo", "lp")) == nil)
    }

    @Test func onlyTheOldestKeyOfAQueueHoldsTheLock() {
        let machine = Machine()
        func holds(_ key: String) -> Condition {
            Condition(.oldest, key: bytes("lock/"), rangeEnd: bytes("lock0"), operand: bytes("lock/" + key))
        }
        #expect(machine.put("x", if: holds("b")) == .preconditionNotMet)
        machine.put("lock/b", "")
        machine.put("lock/a", "")
        #expect(machine.put("x", if: holds("b")) == nil)
        #expect(machine.put("x", if: holds("a")) == .preconditionNotMet)
        machine.delete("lock/b")
        #expect(machine.put("x", if: holds("a")) == nil)
        #expect(machine.put("x", if: holds("b")) == .preconditionNotMet)
    }

    @Test func noBulkDeleteUnlessAKeyAllowsIt() {
        let machine = Machine()
        for key in 1...5 { machine.put("p/\(key)", "") }
        let rule = Precondition([Condition(.deletesAtMost, "\0", "\0", 2), Condition(.present, "allow")])
        let all = Command.encode(kind: .deleteRange, body: Delete("p/", "p0").message)
        let two = Command.encode(kind: .deleteRange, body: Delete("p/1", "p/3").message)
        #expect(machine.apply(all, requiring: rule).error == .preconditionNotMet)
        #expect(machine.apply(two, requiring: rule).error == nil)
        machine.put("allow", "")
        #expect(machine.apply(all, requiring: rule).events?.events.count == 3)
    }

    @Test func theKeysOfARevokedLeaseCountAsDeletes() {
        let machine = Machine()
        machine.grant(1, ttl: 60)
        for key in 1...3 { machine.put("p/\(key)", "", lease: 1) }
        let few = Precondition([Condition(.deletesAtMost, "\0", "\0", 2)])
        let revoke = Command.leaseRevoke(id: 1)
        #expect(machine.apply(revoke, requiring: few).error == .preconditionNotMet)
        #expect(machine.keys(ofLease: 1) == ["p/1", "p/2", "p/3"])
        machine.delete("p/1")
        #expect(machine.apply(revoke, requiring: few).error == nil)
    }

    @Test func theResultNamesThePreconditionsThatFailed() {
        let machine = Machine()
        let no = Condition(.present, "none")
        let yes = Condition(.absent, "none")
        let entry = Command.encode(kind: .put, body: Put("k", "v").message)
        let mixed = machine.apply(
            entry, requiring: Precondition([yes]), Precondition([no], isAdvisory: true), Precondition([yes, no]))
        #expect(mixed.error == nil && mixed.unmet == [1])
        let rejected = machine.apply(entry, requiring: Precondition([no], isAdvisory: true), Precondition([no]))
        #expect(rejected.error == .preconditionNotMet && rejected.unmet == [0, 1])
    }

    @Test func damagedPreconditionsGetResponses() {
        let machine = Machine()
        let put = Command.encode(kind: .put, body: Put("k", "v").message)
        for damaged in [[9], [0x0A], [0x0A, 2, 0x12, 5], [0x0A, 4, 0x12, 2, 0x08, 99]] as [[UInt8]] {
            #expect(machine.apply(Command.requiring(damaged, for: put)).error == .malformed)
        }
        #expect(machine.store.currentRevision == 1)
    }

    @Test(arguments: 0..<scaled(4, long: 40))
    func totalsAfterACommandAreForeseen(_ seed: Int) throws {
        var commands = RandomCommands(seed: UInt64(seed))
        commands.alarms = false
        let machine = Machine()
        for id in 1...5 { machine.grant(Int64(id), ttl: 60) }
        var evaluated = 0
        for _ in 0..<400 {
            let entry: [UInt8] =
                switch commands.random.below(10) {
                case 0: Command.leaseRevoke(id: Int64(1 + commands.random.below(5)))
                case 1: Command.leaseGrant(id: Int64(1 + commands.random.below(5)), ttlSeconds: 60)
                case 2, 3: Command.encode(kind: .deleteRange, body: commands.delete().message)
                case 4, 5: Command.encode(kind: .put, body: commands.put().message)
                default: Command.encode(kind: .txn, body: commands.txn().message)
                }
            let key = bytes(commands.key())
            let end = bytes(commands.end())
            let limit = Int64(commands.random.below(6))
            func condition(_ kind: Condition.Kind) -> Precondition {
                Precondition([Condition(kind, key: key, rangeEnd: end, limit: limit)], isAdvisory: true)
            }
            let before = machine.total(key, end)
            let keys = Set(RandomCommands.keys.filter { machine.total(bytes($0), []).keys == 1 })
            let result = machine.apply(
                entry, requiring: condition(.keysAtMost), condition(.keysAtLeast), condition(.bytesAtMost),
                condition(.deletesAtMost))
            commands.revision = result.revision
            guard result.error == nil else { continue }
            evaluated += 1
            let after = machine.total(key, end)
            var deleted: Set<String> = []
            if let batch = result.events {
                for event in batch.events where event.isDelete {
                    let name = batch.with(event.key) { [UInt8]($0) }
                    let isInRange = name.withUnsafeBytes { name in
                        key.withUnsafeBytes { key in
                            end.withUnsafeBytes { KeyRange.contains(name, from: key, rangeEnd: $0) }
                        }
                    }
                    if isInRange && keys.contains(text(name)) { deleted.insert(text(name)) }
                }
            }
            var expected: [Int] = []
            if after.keys > limit && after.keys > before.keys { expected.append(0) }
            if after.keys < limit && after.keys < before.keys { expected.append(1) }
            if after.bytes > limit && after.bytes > before.bytes { expected.append(2) }
            if deleted.count > limit { expected.append(3) }
            #expect(result.unmet == expected, "seed \(seed), revision \(result.revision)")
        }
        #expect(evaluated > 100)
    }
}
