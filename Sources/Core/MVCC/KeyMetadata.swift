/// What the index knows about a live key without reading its record.
package struct KeyMetadata: Equatable, Sendable {
    package var createRevision: Int64
    package var modRevision: Int64
    package var modSub: Int64
    package var version: Int64
    package var lease: Int64
    /// The size of the encoded record in bytes.
    package var recordSize: Int

    /// The revision of this version's record.
    package var revision: Revision { Revision(main: modRevision, sub: modSub) }
}
