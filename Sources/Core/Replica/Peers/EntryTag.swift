// How a member recognises log entries that it forwarded to a leader.
//
// A forwarded command has flag 1 set in the fourth byte of its header (StateMachine/Command.swift), and 16 bytes
// follow the header: the sender's run and its request number, both little endian. The context of a membership
// change always begins with the same 16 bytes. The state machine ignores them. Every run has a random number, so a
// tag identifies its sender.

import MoonraftStateMachine

/// The requester of an entry: request `number` of run `run`.
package struct EntryTag: Sendable, Hashable {
    package static let size = 16
    /// Marks a change of managed membership. Requests count from 1, so none has this tag.
    static let managed = EntryTag(run: 0, number: 0)
    package var run: UInt64
    package var number: UInt64

    package init(run: UInt64, number: UInt64) {
        self.run = run
        self.number = number
    }

    /// Reads the first 16 bytes; nil when there are fewer.
    package init?(_ bytes: some Collection<UInt8>) {
        guard bytes.count >= Self.size else { return nil }
        var words: (UInt64, UInt64) = (0, 0)
        withUnsafeMutableBytes(of: &words) { $0.copyBytes(from: bytes.prefix(Self.size)) }
        run = UInt64(littleEndian: words.0)
        number = UInt64(littleEndian: words.1)
    }

    package var bytes: [UInt8] {
        withUnsafeBytes(of: (run.littleEndian, number.littleEndian)) { [UInt8]($0) }
    }
}

extension EntryTag {
    /// The tag of a forwarded command; nil for any other entry.
    package init?(command entry: [UInt8]) {
        guard let tag = Command.tagBytes(of: entry) else { return nil }
        self.init(tag)
    }
}
