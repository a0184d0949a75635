import MoonraftText
import Testing

@testable import MoonraftPluginRuntime
@testable import MoonraftPluginTools
@testable import MoonraftTestBasics

/// The lists in docs that are generated from the code.
@Suite struct ReferenceListTests {
    @Test func committedPluginListsAreTheGeneratedOnes() throws {
        try Repository.expect("docs/plugins/hooks.md", list: "hooks", is: Self.hooks)
        for (name, list) in [("calls", Self.calls), ("record", Self.record), ("request", Self.request)] {
            try Repository.expect("docs/generated/fields.md", list: name, is: list)
        }
        try Repository.expect("docs/generated/client-patterns.md", list: "patterns", is: Self.patterns)
        try Repository.expect("docs/generated/functions.md", is: Self.functions)
        try Repository.expect("docs/plugins/develop.md", list: "limits", is: Self.limits)
    }

    private static var patterns: String {
        let rows = ClientPattern.all.map { pattern in
            let requests = pattern.steps.map { "`\($0.request)`" }.joined(separator: "<br>")
            return ["`\(pattern.name)`", pattern.clients, requests, pattern.needs]
        }
        return table(["Pattern", "Sent by", "Requests", "The client needs"], rows)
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

    /// One row for all calls that the same hooks see.
    private static var calls: String {
        func hooks(_ call: RPCKind) -> [String] {
            let admission =
                RPCSet.writes.withRevocations.contains(call)
                ? "yes" : RPCSet.admissible.contains(call) ? "if listed in `rpcs`" : "no"
            return [RPCSet.authorizable.contains(call) ? "yes" : "no", admission]
        }
        var groups: [[String]] = []
        for call in RPCKind.allCases where !groups.contains(hooks(call)) { groups.append(hooks(call)) }
        let rows = groups.map { group -> [String] in
            let names: [String] = RPCKind.allCases.filter { hooks($0) == group }.map { "`\($0.name)`" }
            return [names.joined(separator: ", ")] + group
        }
        return table(["Calls", "`authz`", "Admission hooks"], rows)
    }

    /// The whole of docs/generated/functions.md.
    static var functions: String {
        let all = HostFunction.allCases.map(\.definition).filter { $0.isPublic && !$0.isDriver }
        let sections = Dictionary(grouping: all) { function -> String in
            function.module.isEmpty ? function.name : String(function.module.trimmingPrefix(":"))
        }
        let introduction = """
            # Functions

            `make docs` generates this page from the declarations of the functions.
            [Data formats](../plugins/develop.md#data-formats) describes JSON, YAML and regular expressions, and
            [the types for editors](../../plugins/types/moonraft.lua) define the tables. `?` marks what can be nil.

            `rule.validate`, `rule.mutate` and `rule.observe` may call the same functions as `admit_validate`,
            `admit_mutate` and `on_event`. `require` loads a module only at file scope and in `init`.

            """
        return introduction + sections.sorted { $0.key < $1.key }.map { section($0.key, $0.value) }.joined()
    }

    /// What all functions of a section have in common stands above the table.
    private static func section(_ name: String, _ functions: [HostFunction.Definition]) -> String {
        let first = functions[0]
        let rows = functions.map(row)
        guard functions.allSatisfy({ $0.places == first.places && $0.capability == first.capability }) else {
            return "\n## \(name)\n\n" + table(["Function", "Meaning", "May be called", "Capability"], rows)
        }
        let capability: String = first.capability.map { " Needs the capability `\($0.rawValue)`." } ?? ""
        let heading = "\n## \(name)\n\nMay be called \(first.places).\(capability)\n\n"
        return heading + table(["Function", "Meaning"], rows.map { Array($0.prefix(2)) })
    }

    private static func row(_ function: HostFunction.Definition) -> [String] {
        let owner =
            switch function.module {
            case "": ""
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
}
