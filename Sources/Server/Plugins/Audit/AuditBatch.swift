/// Carries the records of one turn of an event loop to the plugin thread, in order. No request waits for them.
///
/// Its size is limited by the caller: records larger than ``AuditEntryPool/keptBytes`` are passed one by one.
package struct AuditBatch: Sendable {
    private var records: [AuditRecord] = []
    /// The size of the records, for limits of queues.
    package private(set) var heldBytes = 0

    package init() {}

    package var count: Int { records.count }

    /// Adds a copy of the record; the entry can be used again.
    package mutating func append(_ entry: AuditEntry) {
        heldBytes += entry.bytes
        records.append(entry.record)
    }

    /// Puts each record in turn into `entry`.
    package func forEach(into entry: AuditEntry, _ body: () -> Void) {
        for record in records {
            entry.record = record
            body()
        }
    }
}
