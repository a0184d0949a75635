import MoonraftText

@testable import MoonraftPluginRuntime
@testable import MoonraftPluginTools
@testable import MoonraftRemoteSinks

/// The lists in docs/plugins that are generated from the code. Each is between `<!-- list NAME -->` and `<!-- end
/// of list -->`.
enum ReferenceLists {
    /// Returns docs/plugins/reference/hooks.md with up-to-date lists; nil if one is missing.
    static func withHooks(_ document: String) -> String? {
        updated(document, with: [("calls", calls), ("hooks", hooks), ("request", request)])
    }

    /// The same for docs/plugins/reference/sinks.md.
    static func withRecord(_ document: String) -> String? { updated(document, with: [("record", record)]) }

    /// The same for docs/plugins/reference/sandbox.md.
    static func withLimits(_ document: String) -> String? {
        updated(document, with: [("limits", limits), ("metrics", metrics)])
    }

    /// The same for docs/plugins/client-patterns.md.
    static func withPatterns(_ document: String) -> String? {
        let rows = ClientPattern.all.map { pattern in
            let requests = pattern.steps.map { "`\($0.request)`" }.joined(separator: "<br>")
            return ["`\(pattern.name)`", pattern.clients, requests, pattern.needs]
        }
        return updated(
            document, with: [("patterns", table(["Pattern", "Sent by", "Requests", "The client needs"], rows))])
    }

    private static func updated(_ document: String, with lists: [(name: String, text: String)]) -> String? {
        var document = document
        for list in lists {
            guard let start = document.firstRange(of: "<!-- list \(list.name) -->\n"),
                let end = document[start.upperBound...].firstRange(of: "<!-- end of list -->")
            else { return nil }
            document.replaceSubrange(start.upperBound..<end.lowerBound, with: "\n\(list.text)\n")
        }
        return document
    }

    private static func table(_ columns: [String], _ rows: [[String]]) -> String {
        ([columns, columns.map { _ in "---" }] + rows).map { "| \($0.joined(separator: " | ")) |\n" }.joined()
    }

    private static var hooks: String {
        table(
            ["Hook", "When it runs", "If it rejects"],
            PluginHook.ofEntryTable.map(\.definition).map {
                ["`\($0.name)(\($0.parameters.map(\.key).joined(separator: ", ")))`", $0.when, $0.ifRejected]
            })
    }

    private static var request: String {
        let operations = [
            ["`#req`, `req:op(i)`, `req:ops()`", "number of ops, op `i` from 1, all ops"],
            ["`req.kind`, `req.key`, `req.range_end`, `req.value`, `req.value_size`", "fields of the only op"],
        ]
        return table(["Field", "Meaning"], RequestField.all.map { ["`req.\($0.name)`", $0.summary] } + operations)
    }

    private static var record: String {
        table(["Field", "Meaning"], RecordField.all.map { ["`rec.\($0.name)`", $0.summary] })
    }

    private static var calls: String {
        table(
            ["Call", "`authz`", "`admit_mutate`, `admit_validate`", "`audit`"],
            RPCKind.allCases.map { call in
                let admission =
                    RPCSet.writes.withRevocations.contains(call)
                    ? "yes" : RPCSet.admissible.contains(call) ? "if listed in `rpcs`" : "no"
                return ["`\(call.name)`", RPCSet.authorizable.contains(call) ? "yes" : "no", admission, "yes"]
            })
    }

    /// The whole of docs/plugins/functions.md.
    static var functions: String {
        let all = HostFunction.allCases.map(\.definition).filter { $0.isPublic && !$0.isDriver }
        let sections = Dictionary(grouping: all) { String($0.module.trimmingPrefix(":")) }.sorted { $0.key < $1.key }
        return """
            # Functions

            `make docs` generates this page from the declarations of the functions. The [reference](reference.md#functions) has examples
            and limits, and [the types for editors](../../plugins/types/moonraft.lua) define the tables. `?` marks what can be nil.

            `print` and the three functions of `os` work everywhere. `require` loads a module only at file scope and in `init`.

            """
                + sections.map { name, functions in
                    "\n## \(name)\n\n"
                        + table(["Function", "Meaning", "May be called", "Capability"], functions.map(row))
                }.joined()
    }

    private static func row(_ function: HostFunction.Definition) -> [String] {
        let owner =
            switch function.module {
            case ":metric": "metric.NAME:"
            case let module where module.hasPrefix(":"): "\(module.dropFirst()):"
            default: "\(function.module)."
            }
        let parameters = function.parameters.map { "\($0.name): \($0.type)" }.joined(separator: ", ")
        let results = function.returns.isEmpty ? "" : " → " + function.returns.joined(separator: ", ")
        // A bar would end the cell.
        let signature = "`\(owner)\(function.name)(\(parameters))\(results)`".replacing("|", with: "/")
        return [
            signature.replacing("moonraft.", with: ""), function.summary, function.places,
            function.capability.map { "`\($0.rawValue)`" } ?? "",
        ]
    }

    private static var limits: String {
        let limits = PluginLimits()
        func milliseconds(_ nanoseconds: UInt64) -> String { "\(nanoseconds / 1_000_000) ms" }
        return table(
            ["Budget of a call", "Default", "Largest"],
            [
                ["`instructions`", "\(limits.defaultInstructions)", "\(limits.maxInstructions)"],
                ["`time`", milliseconds(limits.defaultNanoseconds), milliseconds(limits.maxNanoseconds)],
                [
                    "`memory` of a VM", SettingText.text(size: limits.defaultMemory),
                    SettingText.text(size: limits.maxMemory),
                ],
            ])
    }

    private static var metrics: String {
        let empty = PluginSet(environment: PluginEnvironment(configurationDirectory: "", sinkDirectory: ""))
        return table(
            ["Metric", "Type", "Meaning"],
            (empty.hostMetricFamilies() + empty.sinkMetricFamilies()).map {
                ["`\($0.name)`", $0.kind.rawValue, $0.help]
            })
    }
}
