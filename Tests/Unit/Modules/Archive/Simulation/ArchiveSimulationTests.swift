import Foundation
import MoonraftTestScale
import Testing

struct ArchiveSimulationTests {
    /// `MOONRAFT_ARCHIVE_SEEDS=7,12` runs only these.
    static let seeds =
        ProcessInfo.processInfo.environment["MOONRAFT_ARCHIVE_SEEDS"]?.split(separator: ",").compactMap { UInt64($0) }
        ?? Array(1...scaled(UInt64(3), long: 120))

    @Test(arguments: seeds) func everyReportedPointRestoresToExactlyItsState(seed: UInt64) throws {
        let scenarios = ArchiveSimulation.Scenario.allCases
        let scenario = scenarios[Int(seed % UInt64(scenarios.count))]
        let simulation = try ArchiveSimulation(scenario, seed: seed)
        do {
            try simulation.run(rounds: 50)
        } catch {
            let details = (simulation.trace + simulation.objectNames).joined(separator: "\n")
            Issue.record("seed \(seed), \(scenario): \(error)\n\(details)")
        }
    }
}
