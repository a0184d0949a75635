// moonraft-fuzz NAME DIRECTORY [options of libFuzzer]: runs one fuzzer on the corpus in DIRECTORY. See README.md.

import Foundation

/// One parser with valid input for it.
struct Harness {
    let name: String
    let seeds: [[UInt8]]
    /// Throws if the parser rejects the input, which is no find.
    let run: ([UInt8]) throws -> Void

    init(_ name: String, seeds: [[UInt8]], run: @escaping ([UInt8]) throws -> Void) {
        self.name = name
        self.seeds = seeds
        self.run = run
    }

    init(_ name: String, texts: [String], run: @escaping (String) throws -> Void) {
        self.init(name, seeds: texts.map(bytes)) { try run(text($0)) }
    }
}

@main enum Fuzzer {
    private static var all: KeyValuePairs<String, () throws -> [Harness]> {
        [
            "http": httpHarnesses, "ports": { try clientHarnesses() + [peerHarness()] }, "messages": messageHarnesses,
            "commands": commandHarnesses,
            "storage": storageHarnesses, "archive": archiveHarnesses, "configuration": configurationHarnesses,
            "text": textHarnesses,
            "lua": luaHarnesses,
        ]
    }

    /// The first byte of an input picks one of these. Unsafe: libFuzzer calls from one thread.
    nonisolated(unsafe) private static var harnesses: [Harness] = []

    static func main() throws {
        let arguments = CommandLine.arguments
        guard arguments.count > 2, let make = all.first(where: { $0.key == arguments[1] })?.value else {
            print(all.map(\.key).joined(separator: " "))
            exit(arguments.count == 1 ? 0 : 2)
        }
        harnesses = try make()
        // Otherwise it is a single input, to repeat a find.
        if arguments[2].hasSuffix("/") { try writeSeeds(to: arguments[2]) }
        var options = ([arguments[0]] + arguments[2...]).map { strdup($0) } + [nil]
        options.withUnsafeMutableBufferPointer { options in
            var count = Int32(options.count - 1)
            var start = options.baseAddress
            exit(runDriver(&count, &start) { Fuzzer.run(UnsafeBufferPointer(start: $0, count: $1)) })
        }
    }

    private static func run(_ input: UnsafeBufferPointer<UInt8>) -> Int32 {
        guard let first = input.first, first < harnesses.count else { return -1 }
        try? harnesses[Int(first)].run(Array(input.dropFirst()))
        return 0
    }

    /// A parser must accept its seeds. Otherwise its harness would test little but the first check.
    private static func writeSeeds(to directory: String) throws {
        var isSound = true
        for (index, harness) in harnesses.enumerated() {
            for (number, seed) in harness.seeds.enumerated() {
                do { try harness.run(seed) } catch {
                    print("\(harness.name) rejects seed \(number): \(error)")
                    isSound = false
                }
                try write([UInt8(index)] + seed, to: "\(directory)seed-\(index)-\(number)")
            }
        }
        if !isSound { exit(2) }
    }
}

@_silgen_name("LLVMFuzzerRunDriver")
private func runDriver(
    _ count: UnsafeMutablePointer<Int32>,
    _ arguments: UnsafeMutablePointer<UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>?>,
    _ run: @convention(c) (UnsafePointer<UInt8>?, Int) -> Int32
) -> Int32

/// The linker replaces CRC32C with this (Package.swift), so changed frames and records get past their checksums.
@_cdecl("__wrap_moonraft_crc32c")
public func constantChecksum(_ seed: UInt32, _ bytes: UnsafeRawPointer?, _ count: Int) -> UInt32 { 1 }
