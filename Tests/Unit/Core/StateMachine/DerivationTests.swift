// Property: apply marks a derivation as outdated whenever its keys change in an entry that its hook has not seen.

import MoonraftFormats
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftWire
import Testing

@testable import MoonraftStateMachine

@Suite struct DerivationTests {
    private let machine = Machine()
    private let derivation = Derivation(
        job: "p/build", prefixes: [bytes("i/")], sources: [bytes("u/")], fingerprint: [1])

    init() { _ = machine.apply(step(1)) }

    private func step(_ sequence: UInt64) -> [UInt8] {
        var state = TimerState()
        state.sequence = sequence
        state.job = JobState()
        state.job?.derivation = derivation
        return Command.step(TimerStep(timer: derivation.job, state: state), under: 0)
    }

    private var isStale: Bool { machine.state.timers[derivation.job]?.job?.isOutdated == true }

    private func write(_ key: String, by author: String, seenBy: [UInt8], lease: Int64 = 0) {
        let result = machine.apply(Command.encode(kind: .txn, origin: .plugin, body: [])) {
            $0.writes = [AddedWrite(author: author, key: bytes(key), value: [], lease: lease)]
            $0.seenBy = [seenBy]
        }
        #expect(result.error == nil)
    }

    @Test(arguments: ["u/a", "i/a", "other"]) func aPlainPutMattersOnlyForItsKeys(key: String) {
        machine.put(key, "1")
        #expect(isStale == (key != "other"))
    }

    @Test func onlyTheHookOfThePresentFingerprintCounts() {
        write("u/a", by: "q", seenBy: [1])
        #expect(!isStale)
        write("u/a", by: "q", seenBy: [2])
        #expect(isStale)
    }

    @Test(arguments: ["p", "q"]) func onlyItsPluginWritesADerivedKey(author: String) {
        write("i/a", by: author, seenBy: [1])
        #expect(isStale == (author == "q"))
    }

    @Test(arguments: [true, false]) func aDerivedKeyMayEndWithALeaseThatTheHookHasSeen(isSeen: Bool) {
        machine.grant(7, ttl: 2)
        write("i/a", by: "p", seenBy: [1], lease: 7)
        _ = machine.apply(Command.leaseRevoke(id: 7)) { $0.seenBy = isSeen ? [[1]] : [] }
        #expect(isStale != isSeen)
    }

    @Test(arguments: ["u/a", "i/b", "other"]) func onlyAForeignPutBelowThePrefixEndsTheClaim(key: String) throws {
        write("i/a", by: "p", seenBy: [1])
        machine.put("u/unseen", "1")
        machine.put(key, "1")
        let table = try machine.restarted().state.timers
        #expect(derivation.occupiedPrefix(in: table) { _ in 1 } == (key == "i/b" ? bytes("i/") : nil))
        #expect(derivation.occupiedPrefix(in: table) { _ in 0 } == nil)
    }

    @Test func aStepOnItsWayCannotRenewAClaim() {
        machine.put("i/a", "1")
        #expect(machine.apply(step(3)).error == nil && machine.state.timers.claims.isEmpty)
    }

    @Test func aStepOnItsWayCannotHideAnUnseenWrite() {
        machine.put("u/a", "1")
        #expect(machine.apply(step(2)).error == .timerStepTaken && isStale)
    }

    @Test func aMigrationMakesItStale() {
        for action in [ImportStep.Action.begin, .records] {
            var step = ImportStep(action: action, source: 77, run: 5)
            step.revision = 9
            _ = machine.apply(Command.encode(kind: .importData, origin: .core, body: step.proto.encoded))
        }
        #expect(isStale && machine.state.timers.claims == [derivation])
    }

    @Test(arguments: ["u/a", "i/a"]) func aMigrationEndsTheClaimOnlyIfItBringsADerivedKey(key: String) {
        let etcd = Machine()
        etcd.put(key, "1")
        etcd.commit()
        let records = Format_ImportStep.with { step in
            step.records = etcd.backend.records.map { revision, record in
                .with {
                    $0.key = RevisionKey(main: revision.main, sub: revision.sub, isTombstone: false).withBytes {
                        .init($0)
                    }
                    $0.value = .init(record.bytes)
                }
            }
        }
        for action in [ImportStep.Action.begin, .records] {
            let step = ImportStep(action: action, source: 77, run: 5)
            #expect(
                machine.apply(Command.encode(kind: .importData, body: step.proto.encoded + records.encoded)).error
                    == nil)
        }
        #expect(isStale && machine.state.timers.claims.isEmpty == (key == "i/a"))
    }

    @Test func aRestartKeepsIt() throws {
        #expect(try machine.restarted().state.timers.claims == [derivation])
    }
}
