import Glibc
import MoonraftKVCodec

/// How a reader loads the pages of records that are not in memory (``PageCache``).
package enum Prefetch: Sendable {
    /// Starts to load them. Ask again until all are there: one page may only lead to the next.
    case starting
    /// Waits for them, because a scan is about to read them.
    case waiting
}

extension BackendReader {
    /// The pages of one step of a scan.
    private static let readaheadPages = 512
    /// A scan has at most this many reads under way, so that the log does not wait behind it for long.
    private static let maxReadsUnderWay = 32
    /// Two levels of branches, the leaves and the long values.
    private static let maxRounds = 4

    /// Loads the pages of some records. Returns whether all were in memory.
    @discardableResult
    package func prefetch(_ revisions: [RevisionKey], _ mode: Prefetch) -> Bool {
        load(mode) { pages in
            for revision in revisions { pages.find(revision) }
        }
    }

    /// Loads about 2 MiB of the records from `start` on.
    ///
    /// - Returns: whether these were in memory, the bytes of their pages, and the first record that is not among them.
    package func prefetch(from start: RevisionKey, _ mode: Prefetch) -> (
        wasInMemory: Bool, bytes: Int, end: RevisionKey?
    ) {
        var end: RevisionKey?
        var bytes = 0
        let wasInMemory = load(mode) { pages in
            end = start.withBytes { pages.walk(from: $0, maxPages: Self.readaheadPages) }
            bytes = pages.walkedPages * PageCache.pageBytes
        }
        return (wasInMemory, bytes, end)
    }

    private func load(_ mode: Prefetch, find: (inout RecordPages) -> Void) -> Bool {
        let (environment, transaction) = used
        residentPages.forget(before: environment.cache.period)
        guard let tree = RecordPages(environment, transaction, resident: residentPages) else { return true }
        for round in 0..<Self.maxRounds {
            var pages = tree
            find(&pages)
            let missing = pages.missing
            if missing.isEmpty { return round == 0 }
            guard mode == .waiting else {
                missing.forEach(environment.cache.request)
                break
            }
            missing.prefix(Self.maxReadsUnderWay).forEach(environment.cache.request)
            for (position, extent) in missing.enumerated() {
                // Unlike a page fault, a read cannot crash the process if the file has been cut short.
                var byte: UInt8 = 0
                pread(environment.descriptor, &byte, 1, pages.offset(of: extent.upperBound - 1))
                let next = position + Self.maxReadsUnderWay
                if next < missing.count { environment.cache.request(missing[next]) }
            }
            environment.cache.noteScanned(missing)
        }
        return false
    }
}
