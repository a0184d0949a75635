/// A table that scripts get from the host. The types for editors and the names that the lint accepts both come from here.
package struct TableType: Sendable {
    package typealias Field = (name: String, luaType: String)

    package let name: String
    package let fields: [Field]

    private init(_ name: String, _ fields: KeyValuePairs<String, String>, extending base: [Field] = []) {
        self.name = "moonraft.\(name)"
        self.fields = base + fields.map { ($0.key, $0.value) }
    }

    package static let all = [plugin, change, side, pair, event, run, jobRun, kubernetesObject]

    static let plugin = TableType("plugin", [:], extending: PluginField.allCases.map { ($0.rawValue, $0.luaType) })
    static let change = TableType(
        "change",
        [
            "key": "string", "old": "moonraft.side?", "new": "moonraft.side?", "author": "moonraft.id",
            "cause": ChangeCause.allCases.map { "\"\($0)\"" }.joined(separator: "|"), "revision": "integer?",
            "id": "string?",
        ])
    static let side = TableType("side", ["value": "string", "json": "any", "lease": "integer"])
    static let pair = TableType(
        "kv",
        [
            "key": "string", "value": "string", "create_revision": "integer", "mod_revision": "integer",
            "version": "integer", "lease": "integer",
        ])
    static let event = TableType(
        "event",
        [
            "type": "string", "id": "string", "revision": "integer", "sub": "integer", "time": "number",
            "source": "string", "cause": "string?", "reason": "string?", "author": "string?", "user": "string?",
            "request_id": "string?", "fields": "table?",
            "old": "{value: string?, lease: integer?, revision: integer?, compacted: boolean?}?",
        ], extending: pair.fields.map { ($0.name, $0.luaType + "?") })
    static let run = TableType("run", ["time": "number", "step": "integer", "cursor": "string?", "version": "string?"])
    static let jobRun = TableType(
        "job_run", ["args": "any", "previous_version": "string?", "missed": "{revision: integer, lease: integer}?"],
        extending: run.fields)
    static let kubernetesObject = TableType(
        "kubernetes_object",
        [
            "api_version": "string", "kind": "string", "name": "string?", "namespace": "string?", "uid": "string?",
            "labels": "table<string, string>", "annotations": "table<string, string>",
            "encoding": #""protobuf"|"json""#,
        ])
}

/// The fields of the global `plugin`.
enum PluginField: String, CaseIterable {
    case id, name, version, member, vm

    var luaType: String { self == .vm ? #""request"|"worker"|"events""# : "string" }
}
