// The fields of `req`, apart from those of its first operation. This table yields what the sandbox shows to Lua, the names that
// the lint knows, the types for editors, the values that plugin tests may give, and the table in docs/generated/fields.md.
//
// To add a field: add a property to `PluginRequest`, set it in API/Policy/RequestOps.swift, append a row here, and run
// `make docs`.

import CMoonraftLua

extension PluginRequest {
    /// The table. Every request with a hook passes it, so it is a function and not an array of closures: the optimiser
    /// reduces each row to the copy of its value.
    @inline(__always) fileprivate func listFields(in table: inout some FieldTable) {
        table.row(rpc.name, RequestField("rpc", "moonraft.rpc", "name of the [call](#which-requests-match)"))
        // The first operation can override these two, so they have fixed slots and must be the first integers.
        table.row(
            revision,
            RequestField("revision", "integer", "of a compact: the revision; of a range: the requested revision"))
        table.row(lease, RequestField("lease", "integer", "of lease calls, or of a single put"))
        table.row(isWrite, RequestField("write", "boolean", "true if the call changes anything"))
        table.row(ttl, RequestField("ttl", "integer", "of lease calls") { $0.ttl = $1.integer ?? 0 })
        table.row(
            count: leaseKeys,
            RequestField(
                "lease_keys", "integer?", "number of keys on the leases that the request uses, see below",
                isInRecords: false))
        table.row(
            name,
            RequestField(
                "name", "string?",
                """
                `call`, `timer`, `job`, and the `txn` of their writes: `ID/NAME`. `authenticate`: the user. `member_add`, \
                `member_update`: the peer URLs, separated by commas. `member_remove`, `member_promote`, `move_leader`: the \
                member's id in hex. `alarm`: the change, such as `deactivate nospace`; empty for a query. \
                Calls about users and roles: the user or role, and what it gets or loses, such as \
                `reader read a/ a0`. `status`: empty, or `console figures`, `console activity` or `console viewer` if the \
                [console](../operating/monitoring.md#the-console) asks
                """
            ) { $0.name = $1.string ?? "" })
    }
}

/// One field of `req`.
package struct RequestField: Sendable {
    package typealias Set = @Sendable (inout PluginRequest, LuaValue) -> Void

    package let name: String
    /// The type for editors.
    package let luaType: String
    /// Markdown, for the reference.
    package let summary: String
    /// Whether `rec` has it too.
    package let isInRecords: Bool
    /// Takes the value that a plugin test gives. Nil if the value depends on the call or on its operations.
    package let set: Set?

    fileprivate init(_ name: String, _ luaType: String, _ summary: String, isInRecords: Bool = true, set: Set? = nil) {
        self.name = name
        self.luaType = luaType
        self.summary = summary
        self.isInRecords = isInRecords
        self.set = set
    }

    package static let all = Declarations().rows.map(\.field)

    /// Gives the table to the sandbox. Only ``RecordField/declaration`` calls it, because both tables add fields to `rec`.
    static func declare() {
        let fixedSlots = ["revision": MOONRAFT_INT_REVISION.int32, "lease": MOONRAFT_INT_LEASE.int32]
        for (field, type, slot) in Declarations().rows {
            precondition(fixedSlots[field.name, default: slot] == slot, "req.\(field.name) has moved to slot \(slot)")
            let isDeclared = moonraft_declare_request_field(slot, field.name, type.int32, field.isInRecords ? 1 : 0)
            precondition(isDeclared != 0, "req.\(field.name) needs slot \(slot); raise MOONRAFT_TEXTS or MOONRAFT_INTS")
        }
    }

    /// Copies the fields of a request into a view that has just been reset or rewound.
    @inline(__always) static func show(_ request: PluginRequest, in view: OpaquePointer) {
        var writer = ViewWriter(view: view)
        request.listFields(in: &writer)
    }
}

/// Takes the rows of the table, with one method for each type that a field can have.
private protocol FieldTable {
    mutating func row(_ value: Int64, _ field: @autoclosure () -> RequestField)
    mutating func row(_ value: Bool, _ field: @autoclosure () -> RequestField)
    mutating func row(count: Int?, _ field: @autoclosure () -> RequestField)
    mutating func row(_ value: StaticString, _ field: @autoclosure () -> RequestField)
    /// Lua sees nil for an empty string.
    mutating func row(_ value: String, _ field: @autoclosure () -> RequestField)
}

/// Assigns the slots of the view in the order of the rows.
private struct Slots {
    private var text = Int32(MOONRAFT_TEXT_REQUEST)
    private var integer = Int32(MOONRAFT_INT_REQUEST)

    @inline(__always) mutating func nextText() -> Int32 {
        defer { text += 1 }
        return text
    }

    @inline(__always) mutating func nextInteger() -> Int32 {
        defer { integer += 1 }
        return integer
    }
}

/// Collects the fields, and ignores the values.
private struct Declarations: FieldTable {
    private(set) var rows: [(field: RequestField, type: Int, slot: Int32)] = []
    private var slots = Slots()

    init() { PluginRequest(rpc: .range).listFields(in: &self) }

    mutating func row(_: Int64, _ field: @autoclosure () -> RequestField) { add(field(), MOONRAFT_REQUEST_INTEGER) }
    mutating func row(_: Bool, _ field: @autoclosure () -> RequestField) { add(field(), MOONRAFT_REQUEST_BOOLEAN) }
    mutating func row(count: Int?, _ field: @autoclosure () -> RequestField) { add(field(), MOONRAFT_REQUEST_COUNT) }
    mutating func row(_: StaticString, _ field: @autoclosure () -> RequestField) { add(field(), MOONRAFT_REQUEST_TEXT) }
    mutating func row(_: String, _ field: @autoclosure () -> RequestField) { add(field(), MOONRAFT_REQUEST_TEXT) }

    private mutating func add(_ field: RequestField, _ type: Int) {
        rows.append((field, type, type == MOONRAFT_REQUEST_TEXT ? slots.nextText() : slots.nextInteger()))
    }
}

/// Copies the values, and ignores the fields. It skips zeros and empty strings, which the view has already.
private struct ViewWriter: FieldTable {
    let view: OpaquePointer
    var slots = Slots()

    @inline(__always) mutating func row(_ value: Int64, _: @autoclosure () -> RequestField) { write(value) }
    @inline(__always) mutating func row(_ value: Bool, _: @autoclosure () -> RequestField) { write(value ? 1 : 0) }

    @inline(__always) mutating func row(count: Int?, _: @autoclosure () -> RequestField) {
        write(count.map { Int64($0) + 1 } ?? 0)
    }

    @inline(__always) mutating func row(_ value: StaticString, _: @autoclosure () -> RequestField) {
        moonraft_view_set_text(view, slots.nextText(), value.utf8Start, value.utf8CodeUnitCount)
    }

    @inline(__always) mutating func row(_ value: String, _: @autoclosure () -> RequestField) {
        let slot = slots.nextText()
        guard !value.isEmpty else { return }
        var text = value
        text.withUTF8 { [view] in moonraft_view_set_text(view, slot, $0.baseAddress, $0.count) }
    }

    @inline(__always) private mutating func write(_ value: Int64) {
        let slot = slots.nextInteger()
        if value != 0 { moonraft_view_set_integer(view, slot, value) }
    }
}
