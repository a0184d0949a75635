// Releases 0.5 and 0.6 keep the number of the last record that a sink has forwarded in `.sequence-NAME`: 20 digits and a newline.
// Later ones keep it in `.sent-NAME`, followed by a space and the hash of that record. Release 0.7 may have both files.

import MoonraftDisk

/// Lets the numbers of forwarded audit records continue, because receivers find gaps and repetitions by them.
package enum SinkNumbers {
    private static let oldPrefix = ".sequence-"
    private static let digits = 20
    /// What precedes the first record of a chain.
    private static let noHash = Array(" \(String(repeating: "0", count: 64))\n".utf8)

    /// It can be repeated after a crash.
    ///
    /// - Parameter directory: `DATA/sinks` of a locked data directory, before any sink is open.
    package static func convert(in directory: String) throws(DiskError) {
        let disk = PosixDisk()
        let names = (try? disk.list(directory)) ?? []
        func number(in name: String) throws(DiskError) -> [UInt8] {
            guard names.contains(name) else { return [] }
            let file = try disk.open("\(directory)/\(name)", .read)
            defer { try? disk.close(file) }
            return try disk.read(file, at: 0, count: digits)
        }
        for old in names where old.hasPrefix(oldPrefix) {
            let new = ".sent-" + old.dropFirst(oldPrefix.count)
            let last = try number(in: old)
            if try number(in: new).lexicographicallyPrecedes(last) {
                try disk.replaceFile("\(directory)/\(new)", with: last + noHash, syncing: .fileAndDirectory)
            }
            try disk.remove("\(directory)/\(old)")
        }
    }
}
