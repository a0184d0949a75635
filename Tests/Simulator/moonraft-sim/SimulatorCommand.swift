// The simulator's command line. Exit codes: 0 when every seed passed, 1 when one failed, 2 for wrong usage.

import ArgumentParser
import Glibc
import MoonraftBase
import MoonraftSimulation

@main
struct SimulatorCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "moonraft-sim", abstract: "Run clusters of real replicas with simulated clock, network and disks.")

    private static let defaultOperations = 400
    private static let maxOperations = 1_000_000

    @Option(help: "One seed.")
    var seed: UInt64 = 1

    @Option(help: "The seeds A..B, or a number of seeds.")
    var seeds: String?

    @Option(help: "The first of a number of seeds.")
    var from: UInt64 = 1

    @Option(help: "Client requests in each run.")
    var operations = defaultOperations

    @Flag(help: "Print every event. The same seed gives the same trace.")
    var trace = false

    @Flag(help: "Print one line for each seed.")
    var verbose = false

    @Flag(help: "Stop at the first seed that fails.")
    var stop = false
    @Option(
        help: "Skip the seeds whose conditions, the first line of the trace, lack this text, such as mistake=rollBack.")
    var only: String?
    @Flag(help: "Fail if a rare branch was reached by no seed.")
    var requireMarks = false

    static func main() {
        do {
            var command = try parseAsRoot()
            try command.run()
        } catch  where exitCode(for: error) == .validationFailure {
            let message = Array("\(fullMessage(for: error))\n".utf8)
            _ = write(STDERR_FILENO, message, message.count)
            exit(withError: ExitCode(2))
        } catch {
            exit(withError: error)
        }
    }

    func validate() throws {
        guard operations >= 0 else { throw ValidationError("--operations must not be negative") }
    }

    private func selectedSeeds() throws -> ClosedRange<UInt64> {
        guard let seeds else { return seed...seed }
        if let count = UInt64(seeds), count > 0, from <= .max - count { return from...from + count - 1 }
        let bounds = seeds.split(separator: "..", omittingEmptySubsequences: false).map { UInt64($0) }
        guard bounds.count == 2, let first = bounds[0], let last = bounds[1], first <= last else {
            throw ValidationError("--seeds: expected a range such as 1..100 or a positive number, found \"\(seeds)\"")
        }
        return first...last
    }

    func run() throws {
        let seeds = try selectedSeeds()
        announceTraps()
        let start = milliseconds()
        var failed: [UInt64] = []
        var operations = 0
        var faults = 0
        var events = 0
        var runs = 0
        var marks = MarkCounts()
        for seed in seeds {
            if let only, !Simulation.conditions(ofSeed: seed).contains(only) { continue }
            free(lastWords)
            lastWords = strdup("seed \(seed) trapped; replay: \(replayCommand(seed))\n")
            let result = Simulation.run(
                seed: seed, operations: min(self.operations, Self.maxOperations), trace: trace)
            runs += 1
            marks.add(run: result.marks)
            operations += result.operations
            faults += result.faults
            events += result.events
            if verbose || trace {
                print(
                    "seed \(seed): digest \(result.digest.hexadecimal), \(result.simulatedSeconds) s simulated, "
                        + "\(result.operations) operations, \(result.answered) answered, \(result.writes) writes, \(result.denied) denied, "
                        + "\(result.reads) reads, \(result.faults) faults, \(result.snapshots) snapshots, \(result.repairs) repairs, "
                        + "\(result.compared) states compared, \(result.events) events")
            }
            if let failure = result.failure {
                failed.append(seed)
                print("seed \(seed) FAILED \(failure)")
                print("  knobs: \(result.knobs)")
                print("  replay: \(replayCommand(seed))")
                fflush(nil)
                if stop { break }
            }
        }
        let areMarksReached = report(marks)
        let elapsed = max(1, milliseconds() - start)
        print(
            "\(runs) seeds, \(failed.count) failed; \(operations) operations under \(faults) faults, "
                + "\(events) events in \(elapsed) ms: \(UInt64(operations) * 1_000 / elapsed) operations a second")
        if !failed.isEmpty || (requireMarks && !areMarksReached) { throw ExitCode.failure }
    }

    /// Prints how many seeds have reached each rare branch. Returns whether all were reached.
    private func report(_ marks: MarkCounts) -> Bool {
        let missing = Mark.allCases.filter { marks[$0] == 0 }
        print("reached: " + Mark.allCases.filter { marks[$0] > 0 }.map { "\($0) \(marks[$0])" }.joined(separator: ", "))
        if seeds != nil, !missing.isEmpty { print("never reached: " + missing.map { "\($0)" }.joined(separator: ", ")) }
        return missing.isEmpty
    }

    private func replayCommand(_ seed: UInt64) -> String {
        let option = operations == Self.defaultOperations ? "" : " --operations \(operations)"
        return "bin/moonraft-sim --seed \(seed)\(option) --trace"
    }
}

func milliseconds() -> UInt64 {
    var time = timespec()
    clock_gettime(CLOCK_MONOTONIC, &time)
    return UInt64(time.tv_sec) * 1_000 + UInt64(time.tv_nsec) / 1_000_000
}

/// The message for a trap that ends the process in the middle of a seed. A signal handler writes it, so it is
/// prepared in advance.
nonisolated(unsafe) var lastWords: UnsafeMutablePointer<CChar>?

func announceTraps() {
    for signal in [SIGILL, SIGTRAP, SIGABRT, SIGSEGV, SIGBUS] {
        _ = Glibc.signal(signal) { signal in
            fflush(nil)
            if let lastWords { _ = write(STDERR_FILENO, lastWords, strlen(lastWords)) }
            _ = Glibc.signal(signal, SIG_DFL)
            raise(signal)
        }
    }
}
