import Foundation
import MoonraftTestScale
import Testing

/// Random runs with dropped, duplicated and reordered messages, partitions, crashes that lose what was not synced,
/// torn last batches, restarts, membership changes, transfers and compaction. The guarantees of Raft are checked
/// after every input, and each run must converge once the faults end. A failure names its seed; `Simulation(seed:)`
/// repeats it.
@Suite struct SimulationTests {
    static let seedsPerBlock: UInt64 = 20
    /// `BLOCKS=n` runs n blocks of seeds instead, `FIRST=n` starts at block n.
    static let blocks: Range<UInt64> = {
        let environment = ProcessInfo.processInfo.environment
        let first = environment["FIRST"].flatMap(UInt64.init) ?? 0
        return first..<first + (environment["BLOCKS"].flatMap(UInt64.init) ?? scaled(1, long: 20))
    }()

    @Test(arguments: blocks)
    func promisesHold(block: UInt64) throws {
        var reads = 0
        for seed in block * Self.seedsPerBlock..<(block + 1) * Self.seedsPerBlock {
            var simulation = try Simulation(seed: seed)
            try simulation.run(steps: 1_500)
            reads += simulation.answeredReads
        }
        #expect(reads > 0, "no read was ever answered, so none was judged")
    }

    /// The runs reach the situations that they are meant to test.
    @Test func theTroubleIsReal() throws {
        var reached = Reached()
        var missing: [String] {
            Mirror(reflecting: reached).children.filter { ($0.value as? Int ?? 0) == 0 }.map { $0.label ?? "?" }
        }
        for seed in UInt64(0)..<3_000 where !missing.isEmpty {
            var simulation = try Simulation(seed: seed)
            try simulation.run(steps: 1_500)
            reached = reached + simulation.reached
        }
        #expect(missing == [], "\(reached)")
    }

    /// The same seed gives the same run; otherwise failures could not be repeated.
    @Test(arguments: [3, 141, 592] as [UInt64])
    func seedsReplay(seed: UInt64) throws {
        var first = try Simulation(seed: seed)
        var second = try Simulation(seed: seed)
        try first.run(steps: 1_500)
        try second.run(steps: 1_500)
        #expect(first.fingerprint == second.fingerprint)
    }
}
