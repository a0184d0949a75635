import MoonraftCommandKit
import MoonraftDisk
import MoonraftWire
import SwiftProtobuf

/// Takes any number of messages, and then returns each of them once, in the order of their ranks.
///
/// Whenever its memory is full, it sorts what it has and appends that to a temporary file as one *run*. Reading merges the runs.
final class SortedSpool<Item: SwiftProtobuf.Message> {
    typealias Rank = [UInt8]

    private static var maxMemoryBytes: Int { 2 << 20 }
    /// What an item needs in memory besides its bytes.
    private static var overheadBytes: Int { 128 }

    private(set) var count = 0
    private var unsorted: [(rank: Rank, item: [UInt8])] = []
    private var memoryBytes = 0
    private var file: DiskFile?
    private var fileBytes: UInt64 = 0
    /// Those with unread items. The one with the lowest rank is last.
    private var runs: [Run] = []

    deinit { if let file { try? PosixDisk().close(file) } }

    func append(_ item: Item, rank: Rank) throws(CommandError) {
        let bytes = item.encoded
        unsorted.append((rank, bytes))
        count += 1
        memoryBytes += rank.count + bytes.count + Self.overheadBytes
        guard memoryBytes > Self.maxMemoryBytes else { return }
        let file = if let file { file } else { try DiskFile.temporary() }
        self.file = file
        let run = sortedBytes()
        do { try PosixDisk().write(file, at: fileBytes, run) } catch { throw .temporaryFile(error) }
        try queue(Run(in: file, at: fileBytes..<fileBytes + UInt64(run.count)))
        fileBytes += UInt64(run.count)
    }

    /// The rank of the item that ``next()`` returns.
    func nextRank() throws(CommandError) -> Rank? {
        // The last run stays in memory, so a few items need no file.
        if !unsorted.isEmpty { try queue(Run(sortedBytes())) }
        return runs.last?.rank
    }

    func next() throws(CommandError) -> Item? {
        guard try nextRank() != nil, let run = runs.popLast() else { return nil }
        let bytes = try run.block()
        try queue(run)
        do { return try Item(serializedBytes: bytes) } catch { throw .temporaryFile(error) }
    }

    /// The item with this rank. Those before it are dropped.
    func take(_ rank: Rank) throws(CommandError) -> Item? {
        while try nextRank()?.lexicographicallyPrecedes(rank) == true { _ = try next() }
        return try nextRank() == rank ? try next() : nil
    }

    private func sortedBytes() -> [UInt8] {
        var run: [UInt8] = []
        run.reserveCapacity(memoryBytes)
        for (rank, item) in unsorted.sorted(by: { $0.rank.lexicographicallyPrecedes($1.rank) }) {
            Run.append(rank, to: &run)
            Run.append(item, to: &run)
        }
        unsorted = []
        memoryBytes = 0
        return run
    }

    /// Reads the rank of the run's next item, and puts the run in its place.
    private func queue(_ run: Run) throws(CommandError) {
        if run.isAtEnd { return }
        run.rank = try run.block()
        var places = runs.indices
        while !places.isEmpty {
            let middle = places.lowerBound + places.count / 2
            places = run.rank.lexicographicallyPrecedes(runs[middle].rank) ? places[(middle + 1)...] : places[..<middle]
        }
        runs.insert(run, at: places.lowerBound)
    }
}

/// Ranks and their items in turn, each as a *block* that begins with its length.
private final class Run {
    private static let readAheadBytes = 4 << 10

    /// That of the next item.
    var rank: [UInt8] = []
    private var buffer: ArraySlice<UInt8> = []
    private var file: DiskFile?
    private var unread: Range<UInt64> = 0..<0

    init(_ bytes: [UInt8]) { buffer = bytes[...] }

    init(in file: DiskFile, at range: Range<UInt64>) {
        self.file = file
        unread = range
    }

    static func append(_ block: [UInt8], to bytes: inout [UInt8]) {
        withUnsafeBytes(of: UInt32(block.count)) { bytes += $0 }
        bytes += block
    }

    var isAtEnd: Bool { buffer.isEmpty && unread.isEmpty }

    func block() throws(CommandError) -> [UInt8] {
        let length = try take(MemoryLayout<UInt32>.size).withUnsafeBytes { $0.loadUnaligned(as: UInt32.self) }
        return Array(try take(Int(length)))
    }

    private func take(_ count: Int) throws(CommandError) -> ArraySlice<UInt8> {
        if buffer.count < count, let file {
            let wanted = min(unread.count, max(count - buffer.count, Self.readAheadBytes))
            do {
                buffer = (Array(buffer) + (try PosixDisk().read(file, at: unread.lowerBound, count: wanted)))[...]
            } catch {
                throw .temporaryFile(error)
            }
            unread = unread.dropFirst(wanted)
        }
        defer { buffer = buffer.dropFirst(count) }
        return buffer.prefix(count)
    }
}

extension CommandError {
    fileprivate static func temporaryFile(_ error: any Error) -> CommandError {
        CommandError(.error, "cannot use a temporary file: \(error)", hint: "TMPDIR chooses its directory.")
    }
}
