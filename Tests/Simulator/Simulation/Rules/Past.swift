import MoonraftKVCodec

/// The clients' writes that one copy of the data holds. The rules compare these, and do not trust the members' own summaries.
///
/// In a run with a mistake, each write has a key of its own, and nothing is deleted. A copy therefore shows its whole past.
struct Past {
    struct Write: Equatable {
        var operation: UInt64
        var revision: Int64
    }

    /// Ascending by revision.
    let writes: [Write]

    init(_ writes: [Write]) { self.writes = writes.sorted { $0.revision < $1.revision } }

    /// The writes in a database.
    init(_ state: BackendState) {
        writes = state.records.compactMap { record in
            var reader = ProtoReader(record.bytes)
            guard let tag = try? reader.next(), let key = try? reader.slice(tag), key.count == 8 else { return nil }
            return Write(operation: key.reduce(0) { $0 << 8 | UInt64($1) }, revision: record.revision.main)
        }
    }

    static func key(of operation: UInt64) -> [UInt8] { withUnsafeBytes(of: operation.bigEndian) { [UInt8]($0) } }

    /// Whether this copy is the other one, or a later state of it.
    func continues(_ other: Past) -> Bool { writes.starts(with: other.writes) }

    /// Whether the two belong to different lineages.
    func diverges(from other: Past) -> Bool { !continues(other) && !other.continues(self) }

    /// The writes of this copy that the other one lacks.
    func writes(beyond other: Past) -> ArraySlice<Write> {
        writes.dropFirst(zip(writes, other.writes).prefix { $0 == $1 }.count { _ in true })
    }
}
