// The estimate of a request's work follows what apply would do, and a member without a waiting client builds no response.

import MoonraftKVCodec
import MoonraftMVCC
import Testing

@testable import MoonraftStateMachine

@Suite struct RequestCostTests {
    private let machine = Machine()
    private let keys = 2000

    init() { for number in 0..<keys { machine.put("k\(number)", String(repeating: "v", count: 100)) } }

    private func cost(_ txn: Txn, maxSteps: Int = .max) -> RequestCost {
        RequestCost(entry: Command.encode(kind: .txn, body: txn.message), in: machine.store, maxSteps: maxSteps)
    }

    private var allExist: Compare { Compare("k", "l", Outcome.greater, .version(0)) }

    @Test func aComparisonCostsAboutOneStepForEachKey() {
        #expect((keys..<2 * keys).contains(cost(Txn([allExist])).limited.steps))
    }

    @Test func onlyTheCostlierBranchCountsUnlessItIsNested() {
        let all = Operation.get(Get("k", "l"))
        let once = cost(Txn(then: [all])).limited
        #expect(cost(Txn(then: [all], else: [all])).limited == once)
        #expect(cost(Txn(then: [.get(Get("k1"))], else: [all])).limited == once)
        #expect(cost(Txn(then: [.txn(Txn(then: [all], else: [all]))])).limited.steps > 2 * once.steps)
    }

    @Test func aPageAndACountDoNotDependOnTheWidthOfTheirRange() {
        let cost = cost(Txn(then: [.get(Get("k", "l", limit: 2)), .get(Get("k", "l", countOnly: true))]))
        #expect(cost.limited.steps < 200 && (200..<300).contains(cost.limited.responseBytes))
    }

    @Test func theEstimateOfAResponseIsCloseToItsSize() {
        let txn = Txn(then: [.get(Get("k", "l")), .put(Put("other", ""))])
        let estimate = cost(txn).limited.responseBytes
        #expect((estimate..<estimate * 11 / 10).contains(machine.txn(txn).body.count))
    }

    @Test func aCountAtTheNamedCurrentRevisionIsAWalk() {
        let count = Get("k", "l", revision: machine.store.currentRevision, countOnly: true)
        #expect(cost(Txn(then: [.put(Put("other", "")), .get(count)])).limited.steps > keys)
    }

    @Test func deletedKeysCountAtAnOldRevision() {
        let revision = machine.store.currentRevision
        machine.delete("k", "l")
        #expect(cost(Txn(then: [.get(Get("k", "l"))])).limited.responseBytes == 0)
        #expect(cost(Txn(then: [.get(Get("k", "l", revision: revision))])).limited.responseBytes > keys * 100)
    }

    @Test func aDeleteNeedsMemoryForTheKeysOfOneBranchButNotForTheirValues() {
        let delete = Operation.delete(Delete("k", "l"))
        let bytes = cost(Txn(then: [delete])).deleteBytes
        #expect((keys * 170..<keys * 190).contains(bytes))
        #expect(cost(Txn(then: [delete], else: [delete])).deleteBytes == bytes)
    }

    @Test func oneDeleteIsFreeButSearchingItsRangeAgainIsNot() {
        let delete = Operation.delete(Delete("k", "l"))
        #expect(cost(Txn(then: [delete])).limited.steps == 0 && cost(Txn(then: [delete])).unlimitedSteps > keys)
        #expect(cost(Txn(then: [delete, delete])).limited.steps > 0)
    }

    @Test func theEstimateStopsCountingAtItsLimit() {
        #expect((101..<300).contains(cost(Txn([allExist, allExist]), maxSteps: 100).limited.steps))
    }

    @Test func anEntryThatNobodyAwaitsHasTheSameEffectAndReadsNothing() throws {
        let txn = Txn([allExist], then: [.get(Get("k", "l")), .delete(Delete("k", "l", prevKV: true))])
        machine.store.beginBatch()
        let result = machine.state.apply(
            index: machine.state.appliedIndex + 1, term: machine.term,
            data: Command.encode(kind: .txn, body: txn.message),
            now: machine.now, isAwaited: false)
        machine.store.endBatch()
        #expect(result.events?.events.count == keys && result.body.count < 50)
    }

    @Test func aLongDeleteReportsItsProgress() {
        var reports = 0
        machine.store.onProgress = { reports += 1 }
        for round in 0..<150 { machine.txn(Txn(then: (0..<100).map { .put(Put("k\(round)/\($0)", "")) })) }
        reports = 0
        machine.delete("k", "l")
        #expect(reports == 1)
    }
}

@Test func aWriteSetTakesEffectOnAMemberWhoseQuotaIsFull() {
    var configuration = StateMachineConfiguration()
    configuration.quotaBytes = 1
    let machine = Machine(configuration)
    let result = machine.apply(Command.encode(kind: .put, body: Put("a", "1").message)) { $0.missedBy = ["index"] }
    #expect(result.error == .noSpace && !result.scriptEffects.isEmpty)
}
