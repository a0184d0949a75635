import ArgumentParser

/// A positional argument as bytes, because keys and values need not be UTF-8.
///
/// ArgumentParser takes only strings. Other bytes pass through it as a marker, followed by one scalar for each byte.
struct RawArgument: ExpressibleByArgument, Sendable {
    /// The last private-use scalar. A word that begins with it is encoded too.
    private static let marker: Unicode.Scalar = "\u{10FFFD}"

    let bytes: [UInt8]

    var text: String { String(decoding: bytes, as: UTF8.self) }

    init(argument: String) {
        let scalars = argument.unicodeScalars
        bytes =
            scalars.first == Self.marker
            ? scalars.dropFirst().map { UInt8(truncatingIfNeeded: $0.value) } : Array(argument.utf8)
    }

    /// The string from which `init(argument:)` restores these bytes.
    static func encode(_ bytes: [UInt8]) -> String {
        if let text = String(validating: bytes, as: UTF8.self), text.unicodeScalars.first != marker { return text }
        return String(String.UnicodeScalarView([marker] + bytes.map { Unicode.Scalar($0) }))
    }
}
