// Property: a dry run changes nothing, and predicts whether the entry is rejected. Method: each write of a random log is
// tried before it is applied.

import MoonraftTestScale
import Testing

@testable import MoonraftStateMachine

@Suite struct DryRunTests {
    @Test(arguments: UInt64(1)...scaled(1, long: 3))
    func aDryRunPredictsEachRejectionAndChangesNothing(seed: UInt64) {
        var commands = RandomCommands(seed: seed)
        let trying = Machine()
        let plain = Machine()
        var errors: Set<ApplyError?> = []
        for step in 0..<1500 {
            let entry = commands.command()
            let kind = entry.withUnsafeBytes { (try? Command.parse($0))?.kind }
            let predicted = [.put, .deleteRange, .txn].contains(kind) ? trying.state.dryRun(entry) : nil
            let result = trying.apply(entry)
            commands.revision = plain.apply(entry).revision
            // The API rejects an invalid request before its dry run.
            guard let predicted, result.error != .duplicateKey else { continue }
            #expect(predicted.error == result.error, "step \(step)")
            errors.insert(result.error)
        }
        #expect(trying.state.stateHash() == plain.state.stateHash())
        #expect(errors.isSuperset(of: [nil, .leaseNotFound, .keyNotFound, .compacted]), "\(errors)")
    }
}
