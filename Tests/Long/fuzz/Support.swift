import Foundation
import MoonraftKVCodec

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

/// Sends each request on one connection, and waits briefly for a response to it.
func exchange(_ requests: [[UInt8]], port: Int) throws {
    let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    defer { close(descriptor) }
    // A reset leaves no port in TIME_WAIT.
    var reset = linger(l_onoff: 1, l_linger: 0)
    setsockopt(descriptor, SOL_SOCKET, SO_LINGER, &reset, socklen_t(MemoryLayout<linger>.size))
    var address = sockaddr_in()
    address.sin_family = sa_family_t(AF_INET)
    address.sin_port = UInt16(port).bigEndian
    address.sin_addr.s_addr = inet_addr("127.0.0.1")
    try withUnsafeBytes(of: address) {
        try check(connect(descriptor, $0.bindMemory(to: sockaddr.self).baseAddress, socklen_t($0.count)) == 0)
    }
    var response = [UInt8](repeating: 0, count: 4096)
    for request in requests where !request.isEmpty {
        try check(send(descriptor, request, request.count, Int32(MSG_NOSIGNAL)) == request.count)
        var event = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
        if poll(&event, 1, 10) == 1 { recv(descriptor, &response, response.count, 0) }
    }
}
