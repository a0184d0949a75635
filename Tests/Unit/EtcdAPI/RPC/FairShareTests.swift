// How flows share time and memory, without a socket or a clock.

import MoonraftBase
import NIOCore
import NIOEmbedded
import Testing

@testable import MoonraftRPC

private func flow(_ name: String, weight: Double = 1, _ requestClass: RequestClass = .normal) -> Flow {
    let client = Client(name: name)
    client.weight = weight
    return Flow(client: client, requestClass: requestClass)
}

@Suite struct WeightedQueueTests {
    private let queue = WeightedQueue<(name: String, cost: Int)>()

    private func add(_ count: Int, to flow: Flow, cost: Int = 10) {
        for _ in 0..<count { queue.add((flow.client.name, cost), to: flow) }
    }

    private func serve(_ count: Int) -> String {
        (0..<count).compactMap { _ in
            guard let (flow, job) = queue.next() else { return nil }
            queue.charge(flow, job.cost)
            return job.name
        }.joined()
    }

    @Test func flowsGetServiceByTheirWeights() {
        add(100, to: flow("a"))
        add(100, to: flow("b", weight: 3))
        #expect(serve(40).count { $0 == "b" } == 30)
    }

    @Test func aCostlyJobIsFollowedByManyCheapOnesOfAnotherFlow() {
        add(2, to: flow("a"), cost: 50)
        add(6, to: flow("b"))
        #expect(serve(8) == "abbbbbab")
    }

    @Test func aNewFlowGoesFirstButHasNoCreditForItsAbsence() {
        add(100, to: flow("a"))
        _ = serve(50)
        add(3, to: flow("b"))
        #expect(serve(6) == "bababa")
    }

    @Test func aClientsCriticalRequestPassesItsOthers() {
        let normal = flow("n")
        add(100, to: normal)
        _ = serve(1)
        queue.add(("c", 10), to: Flow(client: normal.client, requestClass: .critical))
        #expect(serve(2) == "cn")
    }
}

@Suite struct FairSemaphoreTests {
    private let semaphore = FairSemaphore(sharedLimit: 100, reservedAmount: 10, reservedLimit: 20)
    private let start = NIODeadline.uptimeNanoseconds(0)

    @Test func aFlowGetsItsReservedAmountWhileAnotherHoldsEverything() throws {
        let (noisy, quiet) = (flow("noisy"), flow("quiet"))
        #expect(semaphore.acquire(1000, for: noisy) != nil && semaphore.acquire(1000, for: noisy) == nil)
        let first = try #require(semaphore.acquire(10, for: quiet))
        var isGranted = false
        semaphore.wait(for: 10, in: quiet, now: start) { isGranted = $0 != nil }
        #expect(!isGranted)
        semaphore.release(first)
        #expect(isGranted)
    }

    @Test func manyFlowsDoNotExceedTheLimitOfReservedAmounts() {
        semaphore.sharedLimit = 0
        #expect(["a", "b", "c"].map { semaphore.acquire(10, for: flow($0)) != nil } == [true, true, false])
    }

    @Test func waitingFlowsTakeTurns() throws {
        let held = try #require(semaphore.acquire(100, for: flow("holder")))
        var order = ""
        for flow in [flow("a"), flow("b")] {
            for _ in 0..<3 {
                semaphore.wait(for: 100, in: flow, now: start) { [semaphore] permit in
                    order += flow.client.name
                    permit.map(semaphore.release)
                }
            }
        }
        semaphore.release(held)
        #expect(order == "ababab" && !semaphore.hasWaiters)
    }

    @Test func aLongWaitEndsAndAHigherLimitGrantsTheOthers() {
        semaphore.sharedLimit = 0
        let only = flow("a")
        var outcomes: [Bool] = []
        for second in 0..<2 {
            semaphore.wait(for: 50, in: only, now: start + .seconds(Int64(second))) { outcomes.append($0 != nil) }
        }
        semaphore.endWaits(begunBefore: start + .milliseconds(500))
        semaphore.sharedLimit = 1
        #expect(outcomes == [false, true])
    }
}

@Suite struct SchedulerTests {
    @Test func workRunsAtOnceUntilSomethingWaitsAndThenByFlows() {
        let eventLoop = EmbeddedEventLoop()
        let loop = ServerLoop(eventLoop: eventLoop, index: 0, configuration: RPCServerConfiguration())
        #expect(loop.scheduler.mayRun)
        var order = ""
        let (noisy, quiet) = (flow("n"), flow("q"))
        for flow in [noisy, noisy, noisy, quiet] { loop.scheduler.add(to: flow) { order += flow.client.name } }
        #expect(!loop.scheduler.mayRun && order.isEmpty)
        eventLoop.advanceTime(by: .milliseconds(1))
        #expect(order == "nqnn" && loop.scheduler.mayRun)
        eventLoop.run()
    }
}

@Suite struct ClientWeightTests {
    @Test func newWeightsReachTheClientsThatAreConnected() {
        let table = ClientTable(ClientWeights())
        let client = table.client(user: "ann", roles: ["batch"])
        table.weights.roles = ["batch": 0.25]
        #expect(Flow(client: client, requestClass: .normal).weight == 0.25)
    }

    @Test func aUserHasItsOwnWeightOrTheHighestOfItsRoles() {
        var weights = ClientWeights()
        weights.users = ["own": 0.5]
        weights.roles = ["a": 2, "b": 3]
        #expect([("own", ["a"]), ("other", ["a", "b", "c"]), ("other", ["c"])].map(weights.weight) == [0.5, 3, 1])
    }
}
