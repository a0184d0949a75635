import FoundationEssentials
import MoonraftCommandKit
import MoonraftGoText
import MoonraftWire

// Responses of the KV service.

extension Etcdserverpb_RangeResponse: Report {
    package func simple(_ output: inout Output, _ style: OutputStyle) {
        for kv in kvs {
            kv.simple(&output, style)
            output.flushIfFull()
        }
    }

    package func fields(_ output: inout Output) {
        output.fields(header)
        for kv in kvs {
            kv.fields(&output, prefix: "")
            output.flushIfFull()
        }
        output.line("\"More\" : \(more)")
        output.line("\"Count\" : \(count)")
    }

    package func json(_ style: OutputStyle) -> JSONOutput {
        var object = JSONObject(header: hasHeader ? header : nil)
        object.set("kvs", .list(AnySequence(kvs.lazy.map(\.json))), isDefault: kvs.isEmpty)
        object.ifTrue("more", more)
        object.unlessZero("count", count)
        return .object(object)
    }
}

extension Etcdserverpb_PutResponse: Report {
    package func simple(_ output: inout Output, _ style: OutputStyle) {
        output.line("OK")
        if hasPrevKv { prevKv.simple(&output, style) }
    }

    package func fields(_ output: inout Output) {
        output.fields(header)
        if hasPrevKv { prevKv.fields(&output, prefix: "Prev") }
    }

    package func json(_ style: OutputStyle) -> JSONOutput {
        var object = JSONObject(header: hasHeader ? header : nil)
        if hasPrevKv { object.set("prev_kv", prevKv.json) }
        return .object(object)
    }
}

extension Moonraftpb_CallResponse: Report {
    package func simple(_ output: inout Output, _ style: OutputStyle) { output.line(result) }

    package func fields(_ output: inout Output) {
        output.fields(header)
        output.line("\"Result\" : \(result)")
    }

    package func json(_ style: OutputStyle) -> JSONOutput {
        var object = JSONObject(header: hasHeader ? header : nil)
        object.set("result", .string(result))
        return .object(object)
    }
}

extension Etcdserverpb_DeleteRangeResponse: Report {
    package func simple(_ output: inout Output, _ style: OutputStyle) {
        output.line("\(deleted)")
        for kv in prevKvs { kv.simple(&output, style) }
    }

    package func fields(_ output: inout Output) {
        output.fields(header)
        output.line("\"Deleted\" : \(deleted)")
        for kv in prevKvs { kv.fields(&output, prefix: "Prev") }
    }

    package func json(_ style: OutputStyle) -> JSONOutput {
        var object = JSONObject(header: hasHeader ? header : nil)
        object.unlessZero("deleted", deleted)
        object.unlessEmpty("prev_kvs", prevKvs.map(\.json))
        return .object(object)
    }
}

extension Etcdserverpb_TxnResponse: Report {
    package func simple(_ output: inout Output, _ style: OutputStyle) {
        output.line(succeeded ? "SUCCESS" : "FAILURE")
        for response in responses {
            output.line("")
            response.report?.simple(&output, style)
        }
    }

    package func fields(_ output: inout Output) {
        output.fields(header)
        output.line("\"Succeeded\" : \(succeeded)")
        for response in responses { response.report?.fields(&output) }
    }

    package func json(_ style: OutputStyle) -> JSONOutput {
        var object = JSONObject(header: hasHeader ? header : nil)
        object.ifTrue("succeeded", succeeded)
        object.unlessEmpty("responses", responses.map { $0.json(style) })
        return .object(object)
    }
}

extension Etcdserverpb_ResponseOp {
    fileprivate var report: (any Report)? {
        switch response {
        case .responseRange(let message): message
        case .responsePut(let message): message
        case .responseDeleteRange(let message): message
        case .responseTxn(let message): message
        case nil: nil
        }
    }

    fileprivate func json(_ style: OutputStyle) -> JSONOutput {
        let name =
            switch response {
            case .responseRange: "response_range"
            case .responsePut: "response_put"
            case .responseDeleteRange: "response_delete_range"
            case .responseTxn, nil: "response_txn"
            }
        var choice = JSONObject()
        if let report { choice.set(name, report.json(style)) }
        var object = JSONObject()
        object.set("Response", report == nil ? .null : .object(choice))
        return .object(object)
    }
}

extension Etcdserverpb_WatchResponse: Report {
    package func simple(_ output: inout Output, _ style: OutputStyle) {
        for event in events {
            output.line(event.type.text)
            if event.hasPrevKv { event.prevKv.simple(&output, style) }
            event.kv.simple(&output, style)
        }
    }

    package func fields(_ output: inout Output) {
        output.fields(header)
        for event in events {
            output.line("\"Type\" : \(event.type.text)")
            if event.hasPrevKv { event.prevKv.fields(&output, prefix: "Prev") }
            event.kv.fields(&output, prefix: "")
        }
    }

    /// The members of the Go client's own type. Unlike other types, it also shows empty members.
    package func json(_ style: OutputStyle) -> JSONOutput {
        var object = JSONObject()
        object.set("Header", header.json)
        object.set("Events", .array(events.map(\.json)))
        object.set("CompactRevision", .integer(compactRevision))
        object.set("Canceled", .bool(canceled))
        object.set("Created", .bool(created))
        return .object(object)
    }

    package func protobuf() throws -> [UInt8] {
        var shown = self
        shown.watchID = 0
        shown.cancelReason = ""
        shown.fragment = false
        return try shown.serializedBytes()
    }
}

extension Mvccpb_Event.EventType {
    var text: String {
        switch self {
        case .put: "PUT"
        case .delete: "DELETE"
        case .UNRECOGNIZED(let number): "\(number)"
        }
    }
}

extension Mvccpb_Event {
    fileprivate var json: JSONOutput {
        var object = JSONObject()
        object.unlessZero("type", type.rawValue, type.text)
        if hasKv { object.set("kv", kv.json) }
        if hasPrevKv { object.set("prev_kv", prevKv.json) }
        return .object(object)
    }
}

extension Mvccpb_KeyValue {
    func simple(_ output: inout Output, _ style: OutputStyle) {
        if style.isHex {
            if !style.valuesOnly { output.line(GoText.hexEscaped(key)) }
            output.line(GoText.hexEscaped(value))
        } else {
            if !style.valuesOnly { output.line(key) }
            guard style.namesObjects, let object = KubernetesObject(protobuf: value) else { return output.line(value) }
            let note = "(\(object.apiVersion), \(value.count) bytes of protobuf; a pipe gets the bytes)"
            output.line(Columns.line("\(object)") + " " + Palette.output.paint(Columns.line(note), .faint))
        }
    }

    func fields(_ output: inout Output, prefix: String) {
        output.line("\"\(prefix)Key\" : \(GoText.quote(key))")
        output.line("\"\(prefix)CreateRevision\" : \(createRevision)")
        output.line("\"\(prefix)ModRevision\" : \(modRevision)")
        output.line("\"\(prefix)Version\" : \(version)")
        output.line("\"\(prefix)Value\" : \(GoText.quote(value))")
        output.line("\"\(prefix)Lease\" : \(lease)")
    }

    var json: JSONOutput {
        var object = JSONObject()
        object.unlessEmpty("key", key)
        object.unlessZero("create_revision", createRevision)
        object.unlessZero("mod_revision", modRevision)
        object.unlessZero("version", version)
        object.unlessEmpty("value", value)
        object.unlessZero("lease", lease: lease)
        return .object(object)
    }
}
