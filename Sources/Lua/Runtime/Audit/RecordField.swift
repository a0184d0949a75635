// The fields of `rec` that only an audit record has. This table yields what the sandbox shows to Lua, the types for editors,
// the values that plugin tests may give, and the table in docs/generated/fields.md (`make docs`).
//
// To add a field: add it to `AuditRecord`, here, and to the record's JSON (AuditRecordJSON.swift). `RecordFieldTests` names
// the one that is missing.

import CMoonraftLua

/// One field of `rec`.
package struct RecordField: Sendable {
    package typealias Get<Value> = @Sendable (AuditRecord) -> Value
    package typealias Set<Value> = @Sendable (inout AuditRecord, Value) -> Void

    package enum Access: Sendable {
        case integer(Get<Int64>, Set<Int64>)
        case boolean(Get<Bool>, Set<Bool>)
        /// Lua sees seconds.
        case microseconds(Get<Int64>, Set<Int64>)
        /// Lua sees nil for an empty text. A value that the field cannot have is ignored.
        case text(luaType: String, Get<String>, Set<String>)
    }

    package let name: String
    package let access: Access
    /// Markdown, for the reference.
    package let summary: String

    private init(_ name: String, _ access: Access, _ summary: String) {
        self.name = name
        self.access = access
        self.summary = summary
    }

    /// The type for editors.
    package var luaType: String {
        switch access {
        case .integer: "integer"
        case .boolean: "boolean"
        case .microseconds: "number"
        case .text(let type, _, _): type
        }
    }

    package static let all: [RecordField] = [
        .init(
            "id", .text(luaType: "string", { $0.id }, { $0.id = $1 }),
            "id of the request, the same in both stages and in [the client's error](../plugins/hooks.md#what-the-client-sees)"
        ),
        .init(
            "trace_id", .text(luaType: "string?", { $0.traceID }, { $0.traceID = $1 }),
            "id of the request's [trace](../operating/monitoring.md#traces), if it is sampled"),
        .init(
            "stage",
            .text(
                luaType: #""decided"|"completed""#, { $0.stage.rawValue },
                { $0.stage = .init(rawValue: $1) ?? $0.stage }),
            "`decided` or `completed`"),
        .init("time", .microseconds({ $0.microseconds }, { $0.microseconds = $1 }), "Unix seconds, with microseconds"),
        .init(
            "allowed", .boolean({ $0.isAllowed }, { $0.isAllowed = $1 }),
            "false if a hook or the member denied the request"),
        .init(
            "code", .integer({ Int64($0.code) }, { $0.code = Int($1) }),
            "gRPC status code; 0 is OK. In *decided*, that of the decision"),
        .init("message", .text(luaType: "string?", { $0.message }, { $0.message = $1 }), "the message of that status"),
        .init(
            "rebuilt", .boolean({ $0.isRebuilt }, { $0.isRebuilt = $1 }),
            "true if it was [made from the history](../plugins/audit.md#rebuilt-records), because the original may be lost"
        ),
        .init(
            "branch",
            .text(
                luaType: #""success"|"failure"?"#, { $0.branch?.rawValue ?? "" }, { $0.branch = .init(rawValue: $1) }),
            "*completed*: `success` or `failure`, the branch that a transaction took. `op.skipped` is true for the ops that "
                + "did not run"),
        .init(
            "deleted", .integer({ $0.deleted ?? 0 }, { $0.deleted = $1 }),
            "*completed*: how many keys a delete, transaction or revocation removed"),
        .init(
            "result_revision", .integer({ $0.resultRevision }, { $0.resultRevision = $1 }),
            "*completed*: the revision of the write, or 0"),
        .init(
            "term", .integer({ Int64(clamping: $0.term) }, { $0.term = UInt64(clamping: $1) }),
            "*completed*: the term of its log entry, or 0"),
        .init(
            "index", .integer({ Int64(clamping: $0.index) }, { $0.index = UInt64(clamping: $1) }),
            "*completed*: the index of its log entry, or 0"),
        .init(
            "hooks_us", .integer({ $0.hooksMicroseconds }, { $0.hooksMicroseconds = $1 }),
            "*completed*: microseconds in the hooks. Cached decisions (`hook.pure`) count as 0"),
        .init(
            "raft_us", .integer({ $0.raftMicroseconds }, { $0.raftMicroseconds = $1 }),
            "*completed*: microseconds from the decision to the response"),
        .init(
            "total_us", .integer({ $0.totalMicroseconds }, { $0.totalMicroseconds = $1 }),
            "*completed*: microseconds in total"),
    ]

    /// Gives this table and that of `req` to the sandbox, once for each process. Read it before a VM is built or the sandbox is
    /// asked for fields.
    static let declaration: Void = {
        RequestField.declare()
        for (slot, field) in all.enumerated() {
            let type =
                switch field.access {
                case .integer: MOONRAFT_RECORD_INTEGER
                case .boolean: MOONRAFT_RECORD_BOOLEAN
                case .microseconds: MOONRAFT_RECORD_MICROSECONDS
                case .text: MOONRAFT_RECORD_TEXT
                }
            let isDeclared = moonraft_declare_record_field(Int32(slot), field.name, Int32(type))
            precondition(isDeclared != 0, "the sandbox has no room for rec.\(field.name); raise MOONRAFT_RECORD_FIELDS")
        }
    }()

    /// Copies the fields of a record into the view of the sandbox.
    static func show(_ record: AuditRecord, in view: OpaquePointer) {
        for slot in all.indices {
            switch all[slot].access {
            case .integer(let get, _), .microseconds(let get, _):
                moonraft_view_set_record_integer(view, Int32(slot), get(record))
            case .boolean(let get, _): moonraft_view_set_record_integer(view, Int32(slot), get(record) ? 1 : 0)
            case .text(_, let get, _):
                var text = get(record)
                text.withUTF8 { moonraft_view_set_record_text(view, Int32(slot), $0.baseAddress, $0.count) }
            }
        }
    }
}
