// Walks over JSON without decoding it. A search looks at millions of records and shows a few.

import Text

/// The bytes of one JSON value. What is malformed looks as if it ended early.
struct RawJSON {
    let bytes: UnsafeRawBufferPointer

    /// The text of a string with its escapes, without the quotes. Nil for other values.
    var escaped: UnsafeRawBufferPointer? {
        guard bytes.count >= 2, bytes.first == UInt8(ascii: "\"") else { return nil }
        return UnsafeRawBufferPointer(rebasing: bytes.dropFirst().dropLast())
    }

    /// The text of a string. Nil for other values.
    var text: [UInt8]? {
        guard let escaped else { return nil }
        if !escaped.contains(UInt8(ascii: "\\")) { return Array(escaped) }
        return (try? JSONValue.parse(Array(bytes)))?.string.map { Array($0.utf8) }
    }

    /// Whether it is a string with these bytes between its quotes.
    func isString(_ escaped: [UInt8]) -> Bool { self.escaped?.elementsEqual(escaped) ?? false }

    /// Calls `body` with the members of an object in turn, until it returns false.
    func forEachField(_ body: (_ name: UnsafeRawBufferPointer, _ value: RawJSON) -> Bool) {
        guard bytes.first == UInt8(ascii: "{") else { return }
        var index = 1
        while index < bytes.count, bytes[index] == UInt8(ascii: "\"") {
            let name = index + 1
            index = end(ofStringAt: index)
            let nameEnd = index - 1
            guard index < bytes.count, bytes[index] == UInt8(ascii: ":"), nameEnd >= name else { return }
            let value = index + 1
            index = end(ofValueAt: value)
            if index <= value { return }
            let isWanted = body(
                UnsafeRawBufferPointer(rebasing: bytes[name..<nameEnd]),
                RawJSON(bytes: UnsafeRawBufferPointer(rebasing: bytes[value..<index])))
            guard isWanted, index < bytes.count, bytes[index] == UInt8(ascii: ",") else { return }
            index += 1
        }
    }

    /// Calls `body` with the items of an array in turn, until it returns false.
    func forEachItem(_ body: (RawJSON) -> Bool) {
        guard bytes.first == UInt8(ascii: "[") else { return }
        var index = 1
        while index < bytes.count {
            let end = end(ofValueAt: index)
            if end <= index { return }
            guard body(RawJSON(bytes: UnsafeRawBufferPointer(rebasing: bytes[index..<end]))), end < bytes.count,
                bytes[end] == UInt8(ascii: ",")
            else { return }
            index = end + 1
        }
    }

    private func end(ofStringAt start: Int) -> Int {
        var index = start + 1
        while index < bytes.count {
            switch bytes[index] {
            case UInt8(ascii: "\""): return index + 1
            case UInt8(ascii: "\\"): index += 2
            default: index += 1
            }
        }
        return bytes.count
    }

    /// Where the value ends. The writer of records puts no space between values.
    private func end(ofValueAt start: Int) -> Int {
        var index = start
        var depth = 0
        while index < bytes.count {
            switch bytes[index] {
            case UInt8(ascii: "\""):
                index = end(ofStringAt: index)
                if depth == 0 { return index }
                continue
            case UInt8(ascii: "{"), UInt8(ascii: "["): depth += 1
            case UInt8(ascii: "}"), UInt8(ascii: "]"):
                if depth == 0 { return index }
                depth -= 1
                if depth == 0 { return index + 1 }
            case UInt8(ascii: ",") where depth == 0: return index
            default: break
            }
            index += 1
        }
        return index
    }
}

extension UnsafeRawBufferPointer {
    func isEqual(_ text: StaticString) -> Bool {
        count == text.utf8CodeUnitCount && elementsEqual(UnsafeRawBufferPointer(start: text.utf8Start, count: count))
    }
}
