// A few short runs in the debug build; the optimised binary runs many (scripts/test.sh).

import MoonraftTestScale
import Testing

@testable import MoonraftSimulation

@Suite struct SeedTests {
    @Test(arguments: 1...scaled(2, long: 6)) func seedPasses(seed: Int) {
        let result = Simulation.run(seed: UInt64(seed), operations: 50)
        #expect(result.failure == nil)
        #expect(result.answered > 0 && result.writes > 0)
    }

    @Test func theSameSeedGivesTheSameRun() {
        let operations = scaled(20, long: 80)
        let first = Simulation.run(seed: 77, operations: operations)
        let second = Simulation.run(seed: 77, operations: operations)
        #expect(first.digest == second.digest && first.events == second.events)
        #expect(Simulation.run(seed: 78, operations: operations).digest != first.digest)
    }
}
