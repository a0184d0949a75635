// The stored form of an author. It is a part of each record, so it is short and needs no table of names:
//
//   author      reason u8 · for the reason `plugin`: its name · signature
//   signature   member · start · loop · number · user        empty if no request has made the change
//
// A name begins with its length, except the last one. Numbers and lengths are varints.

import MoonraftKVCodec

/// Who has made a change, and why.
package struct Author: Sendable, Equatable {
    /// Longer names of users are cut, because a delete repeats the name for each key.
    package static let maxUserBytes = 256
    private static let maxPartBytes = 1_024

    package var reason = EventReason.unknown
    /// The plugin that has added the write to its request.
    package var plugin: String?
    /// Empty for an anonymous caller. Nil if no request has made the change, or if that was not stored.
    package var user: String?
    /// As in audit records: `MEMBER/START-LOOP.NUMBER`.
    package var requestID: String?

    package init() {}

    /// Empty bytes stand for an unknown author.
    package init(stored: UnsafeRawBufferPointer) {
        guard let reason = stored.first.flatMap(EventReason.init) else { return }
        self.reason = reason
        var reader = ProtoReader(stored)
        plugin = Self.readPlugin(&reader)
        guard let member = try? reader.block(), let start = try? reader.varint(),
            let loop = try? reader.varint(), let number = try? reader.varint()
        else { return }
        let id = "\(String(start, radix: 36))-\(loop).\(String(number, radix: 36))"
        requestID = member.isEmpty ? id : String(decoding: member, as: UTF8.self) + "/" + id
        user = String(decoding: stored.suffix(reader.remainingCount), as: UTF8.self)
    }

    /// Reads a stored author up to its signature.
    static func readPlugin(_ reader: inout ProtoReader) -> String? {
        guard (try? reader.varint()) == UInt64(EventReason.plugin.rawValue), let name = try? reader.block(),
            !name.isEmpty
        else { return nil }
        return String(decoding: name, as: UTF8.self)
    }

    /// What is stored of a user's name: whole characters only.
    package static func cut(_ name: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
        guard name.count > maxUserBytes else { return name }
        let end = name[...maxUserBytes].lastIndex { !UTF8.isContinuation($0) } ?? 0
        return UnsafeRawBufferPointer(rebasing: name[..<end])
    }

    package static func stored(_ reason: EventReason, plugin: String = "", signature: UnsafeRawBufferPointer) -> [UInt8]
    {
        let signature = UnsafeRawBufferPointer(rebasing: signature.prefix(maxPartBytes))
        guard reason == .plugin else {
            return RawCursor.array(count: 1 &+ signature.count) {
                $0.byte(reason.rawValue)
                $0.raw(signature)
            }
        }
        let name = Array(plugin.utf8.prefix(maxPartBytes))
        var writer = ByteWriter(capacity: 3 + name.count + signature.count)
        writer.bytes.append(reason.rawValue)
        writer.varint(UInt64(name.count))
        writer.raw(name)
        writer.raw(signature)
        return writer.bytes
    }
}

/// Signs the writes of one event loop.
package struct Signer {
    private var head = ByteWriter(capacity: 32)

    /// - Parameter start: identifies this run of the process.
    package init(member: String, start: UInt64, loop: Int) {
        head.varint(UInt64(member.utf8.count))
        head.raw(Array(member.utf8))
        head.varint(start)
        head.varint(UInt64(loop))
    }

    package func signature(request number: UInt64, user: String) -> [UInt8] {
        var user = user
        return user.withUTF8 { name in
            let name = Author.cut(UnsafeRawBufferPointer(name))
            return RawCursor.array(count: head.count &+ varintSize(number) &+ name.count) { cursor in
                head.bytes.withUnsafeBytes { cursor.raw($0) }
                cursor.varint(number)
                cursor.raw(name)
            }
        }
    }
}

/// The stored authors of the changes of one revision. Most revisions have only one.
struct RevisionAuthors: Sendable {
    private(set) var first: [UInt8] = []
    private var later: [(firstEvent: Int, author: [UInt8])] = []
    /// Whether the records keep them too, and not only the events.
    var areKept = false

    var last: [UInt8] { later.last?.author ?? first }
    /// What the next record stores.
    var kept: [UInt8] { areKept ? last : [] }

    init(_ first: [UInt8] = []) { self.first = first }

    mutating func append(_ author: [UInt8], from position: Int) { later.append((position, author)) }

    subscript(position: Int) -> [UInt8] { later.last { $0.firstEvent <= position }?.author ?? first }
}
