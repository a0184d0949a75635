import MoonraftWire

/// The keys of a range at one revision. Each iteration reads them anew, page by page.
public struct KeyValueList: AsyncSequence, Sendable {
    /// One response of the server.
    public struct Page: Sendable {
        /// The same for all pages. A watch after this revision continues the list without a gap.
        public let revision: Revision
        /// In ascending order of their keys.
        public let keyValues: [KeyValue]
    }

    /// The pages of a list. There is at least one.
    public struct Pages: AsyncSequence, Sendable {
        /// Reads one page per call.
        public struct AsyncIterator: AsyncIteratorProtocol {
            fileprivate var rest: Pages?

            /// Reads the next page; nil after the last one.
            public mutating func next() async throws -> Page? {
                guard var list = rest else { return nil }
                guard list.pageSize > 0 else { throw MoonraftError(.invalidArgument, "the page size must be positive") }
                var request = try Etcdserverpb_RangeRequest(list.range, at: list.revision, list.consistency)
                request.limit = Int64(list.pageSize)
                request.keysOnly = list.keysOnly
                let response = try await list.client.read(request)
                let revision = list.revision ?? Revision(response.header.revision)
                rest = nil
                if response.more, let last = response.kvs.last {
                    list.range = .from(Key(bytes: last.key).successor, upTo: list.range.end)
                    list.revision = revision
                    rest = list
                }
                return Page(revision: revision, keyValues: response.kvs.map(KeyValue.init))
            }
        }

        let client: MoonraftClient
        var range: KeyRange
        var revision: Revision?
        let pageSize: Int
        let keysOnly: Bool
        let consistency: Consistency

        /// Begins an iteration.
        public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(rest: self) }
    }

    /// Keeps one page in memory.
    public struct AsyncIterator: AsyncIteratorProtocol {
        fileprivate var pages: Pages.AsyncIterator
        fileprivate var rest: ArraySlice<KeyValue> = []

        /// The next key; nil after the last one.
        public mutating func next() async throws -> KeyValue? {
            while rest.isEmpty, let page = try await pages.next() { rest = page.keyValues[...] }
            return rest.popFirst()
        }
    }

    /// The same keys by page, with their revision.
    public let pages: Pages

    /// Begins an iteration.
    public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(pages: pages.makeAsyncIterator()) }

    /// Reads all pages, and joins them.
    public func collect() async throws -> Page {
        var revision = Revision(0)
        var all = [KeyValue]()
        for try await page in pages {
            revision = page.revision
            all += page.keyValues
        }
        return Page(revision: revision, keyValues: all)
    }
}
