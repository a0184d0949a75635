import Foundation
import KVCodec

struct Rejected: Error {}

/// For parsers that reject with nil or false.
@discardableResult func accepted<Value>(_ value: Value?) throws -> Value {
    guard let value else { throw Rejected() }
    return value
}

func check(_ isAccepted: Bool) throws { if !isAccepted { throw Rejected() } }

/// Stands between the parts of an input: the reads of a connection, the entries of a log.
private let separator: [UInt8] = [0xFE, 0xFD]

func joined(_ parts: [[UInt8]]) -> [UInt8] { Array(parts.joined(separator: separator)) }

func parts(_ input: [UInt8]) -> [[UInt8]] {
    var parts: [[UInt8]] = []
    var rest = input[...]
    while let found = rest.withUnsafeBytes({ bytes in
        bytes.baseAddress.flatMap { start in
            memmem(start, bytes.count, separator, 2).map { UnsafeRawPointer($0) - start }
        }
    }) {
        parts.append(Array(rest.prefix(found)))
        rest = rest.dropFirst(found + 2)
    }
    return parts + [Array(rest)]
}

@_silgen_name("memmem")
private func memmem(_: UnsafeRawPointer, _: Int, _: UnsafeRawPointer, _: Int) -> UnsafeMutableRawPointer?

/// Exactly `count` parts; missing ones are empty.
func parts(_ input: [UInt8], count: Int) -> [[UInt8]] {
    Array((parts(input) + Array(repeating: [], count: count)).prefix(count))
}

func message(_ fields: (inout ByteWriter) -> Void) -> [UInt8] {
    var writer = ByteWriter()
    fields(&writer)
    return writer.bytes
}

func write(_ bytes: [UInt8], to path: String) throws { try Data(bytes).write(to: URL(fileURLWithPath: path)) }
func contents(of path: String) throws -> [UInt8] { [UInt8](try Data(contentsOf: URL(fileURLWithPath: path))) }

/// An empty directory below `$TMPDIR`, which scripts/fuzz.sh removes.
func emptyDirectory(_ name: String) throws -> String {
    let path = NSTemporaryDirectory() + "moonraft-fuzz-\(getpid())-\(name)"
    try? FileManager.default.removeItem(atPath: path)
    try FileManager.default.createDirectory(
        atPath: path, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
    return path
}

/// One file of each bundled plugin. The fuzzer runs in the root of the repository.
func bundled(_ file: String) -> [[UInt8]] {
    let names = (try? FileManager.default.contentsOfDirectory(atPath: "plugins")) ?? []
    return names.sorted().compactMap { try? contents(of: "plugins/\($0)/\(file)") }
}
