import CMoonraftSupport
import Glibc
import MoonraftText

/// Numbers the audit records that one sink sends to another system, so its receiver can see a gap. A record keeps its
/// number even if it is lost afterwards. Confined to the sink's thread.
///
/// The file holds the last number as 20 digits and a newline. It is overwritten in place, within one sector.
package final class SinkSequence {
    /// What ``add(_:to:)`` adds to a line, at most.
    package static let addedBytes = ",\"seq\":".utf8.count + digits
    private static let digits = 20

    private let path: String
    /// -1 without a file.
    private var descriptor: Int32 = -1
    private var last: Int64 = 0
    private var saved: Int64 = 0

    /// - Parameter file: nil if the numbers need not survive a restart.
    package init(_ file: AtomicFile?) throws(SinkError) {
        path = file?.path ?? ""
        guard let file else { return }
        if let text = try file.read(maximum: 64) {
            guard let number = Int64(text.dropLast()), (0..<Int64.max / 2).contains(number) else {
                throw SinkError("\(path): not a sequence number; remove the file to start again at 1")
            }
            last = number
            saved = number
        } else {
            try file.replace(String(decoding: Self.text(0), as: UTF8.self))
        }
        descriptor = moonraft_open(path, O_WRONLY | O_NOFOLLOW, 0)
        guard descriptor >= 0 else { throw SinkError("\(path): \(FileReading.reason(errno))") }
    }

    deinit { if descriptor >= 0 { close(descriptor) } }

    /// Adds a JSON object with at least one field to `out`, with the next number as its last field.
    package func add(_ line: UnsafeRawBufferPointer, to out: TextBuffer) {
        last += 1
        out.add(UnsafeRawBufferPointer(rebasing: line.dropLast()))
        out.add(",\"seq\":")
        out.add(decimal: last)
        out.add("}")
    }

    /// Syncs the last number. Call it before the lines can be sent, or a crash would give their numbers to other
    /// records.
    package func save() throws(SinkError) {
        guard descriptor >= 0, saved != last else { return }
        let text = Self.text(last)
        guard pwrite(descriptor, text, text.count, 0) == text.count, fdatasync(descriptor) == 0 else {
            throw SinkError("\(path): \(FileReading.reason(errno))")
        }
        saved = last
    }

    private static func text(_ number: Int64) -> [UInt8] {
        let out = TextBuffer(capacity: digits + 1)
        out.add(padded: number, digits)
        out.add("\n")
        return out.copy
    }
}
