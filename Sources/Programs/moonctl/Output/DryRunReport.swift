import MoonraftAdminWire
import MoonraftCommandKit
import MoonraftGoText
import MoonraftText

extension Moonraftpb_DryRunResponse: Report {
    /// The characters of a value that the simple format shows.
    private static let valueColumns = 200

    package static var formats: Set<OutputFormat> { [.simple, .json, .protobuf] }

    package func simple(_ output: inout Output, _ style: OutputStyle) {
        let palette = Palette.output
        if code != 0 {
            output.line(palette.paint("Would be rejected: ", .red) + Columns.line(message))
        } else if succeeded {
            output.line(palette.paint("Would be accepted", .green))
        }
        for write in writes { output.line("  " + Self.line(write)) }
        if moreWrites > 0 { output.line("  and \(moreWrites) more writes") }
        if !result.isEmpty { output.line("Result: " + Columns.line(result)) }
        for warning in warnings { output.line(palette.message(Columns.line("Warning: plugin \(warning)"))) }
        // The lines above already show changes, warnings and the reasons that clients get.
        for decision in decisions
        where !decision.text.isEmpty && !([message] + warnings).contains(where: { $0.hasSuffix(decision.text) }) {
            let verdict = ["would_deny": "would reject", "deny": "rejects", "error": "fails"][decision.verdict]
            output.line(Columns.line("Plugin \(decision.plugin) \(verdict ?? decision.verdict): \(decision.text)"))
            for line in decision.traceback { output.line("    " + Columns.line(line)) }
        }
        output.error("This was a dry run. Nothing was written.")
    }

    private static func line(_ write: Moonraftpb_DryRunWrite) -> String {
        var words = [write.isDelete ? "delete" : "put"]
        if write.key.isEmpty {
            words.append("of a key that you may not read")
        } else if write.isDelete {
            words.append(
                GoText.quote(write.key) + (write.rangeEnd.isEmpty ? "" : " to " + GoText.quote(write.rangeEnd)))
            if !write.hidden { words.append("(\(counted(write.deleted, "key")))") }
        } else {
            words += [GoText.quote(write.key), TerminalText.cut(GoText.quote(write.value), columns: valueColumns)]
        }
        if write.ttl > 0 { words.append("for \(write.ttl) s") }
        if write.changed { words.append("(changed by a plugin)") }
        if !write.plugin.isEmpty { words.append("(added by plugin \(Columns.line(write.plugin)))") }
        return words.joined(separator: " ")
    }

    package func json(_ style: OutputStyle) -> JSONOutput {
        var object = JSONObject(header: hasHeader ? header : nil)
        object.set("code", .integer(Int64(code)))
        object.unlessEmpty("message", message)
        object.ifTrue("succeeded", succeeded)
        object.unlessEmpty("writes", writes.map(Self.json))
        object.unlessZero("more_writes", moreWrites)
        object.unlessEmpty("result", result)
        object.unlessEmpty("warnings", warnings.map(JSONOutput.string))
        object.unlessEmpty(
            "decisions",
            decisions.map {
                JSONOutput(texts: ["plugin": $0.plugin, "hook": $0.hook, "verdict": $0.verdict, "text": $0.text])
            })
        return .object(object)
    }

    private static func json(_ write: Moonraftpb_DryRunWrite) -> JSONOutput {
        var object = JSONObject()
        object.set("kind", .string(write.isDelete ? "delete_range" : "put"))
        object.unlessEmpty("key", write.key)
        object.unlessEmpty("range_end", write.rangeEnd)
        object.unlessEmpty("value", write.value)
        object.unlessZero("deleted", write.deleted)
        object.unlessZero("ttl", write.ttl)
        object.unlessEmpty("plugin", write.plugin)
        object.ifTrue("changed", write.changed)
        object.ifTrue("hidden", write.hidden)
        return .object(object)
    }
}
