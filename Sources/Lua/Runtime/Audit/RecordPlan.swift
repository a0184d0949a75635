/// What a plugin wants of audit records that the node writes and counts without Lua (`hook.records`).
package struct RecordPlan: Sendable {
    struct Writer: Sendable {
        /// The sink's path, which names it in its binding.
        let sink: String
        let form: AuditJSONOptions
        let levels: AuditLevels
    }

    var writers: [Writer] = []
    var counter = RecordCounter()
}

/// What `init` has declared for `hook.records`.
struct DeclaredRecords: Sendable {
    /// Those of all writers; nil if records are also counted.
    var levels: [AuditLevels]?
    /// How the first writer shows a record.
    var firstForm: (options: AuditJSONOptions, levels: AuditLevels)?
}

/// Lines of audit records on their way from an event loop to the plugin thread.
package struct AuditLines: Sendable {
    /// The lines of one sink, each with a newline.
    struct Part: Sendable {
        /// The binding, and its sink.
        let plugin: String
        let sink: String
        let count: Int
        let bytes: [UInt8]
    }

    var parts: [Part] = []
    package var count: Int { parts.reduce(0) { $0 + $1.count } }
    /// The size of the lines, for limits of queues.
    package var heldBytes: Int { parts.reduce(0) { $0 + $1.bytes.count } }
}
