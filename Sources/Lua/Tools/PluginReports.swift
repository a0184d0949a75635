import MoonraftPluginRuntime
import MoonraftPluginSinks
import MoonraftTOML
import MoonraftText

/// The output of `plugin check`, `plugin digest` and `audit verify`.
package enum PluginReports {
    /// Checks a package without a binding: files, manifest, schema, syntax, names, declared hooks. `init` runs only if
    /// no configuration key is required.
    ///
    /// - Throws: the first error, or all errors that static analysis finds.
    package static func check(path: String, extensions: PluginExtensions = .init()) throws(PluginError) -> String {
        let package = try PluginPackage(directory: path)
        let manifest = try PluginManifest(package)
        let errors = try errors(package, manifest)
        if !errors.isEmpty {
            throw PluginError(message: "\(manifest.name) has errors\n\(errors.joined(separator: "\n"))")
        }
        let needs = manifest.config.filter { $0.schema.isRequired }.map(\.name)
        let mode = needs.isEmpty ? "enforce" : "off"
        let toml = """
            [[plugin]]
            name = \(TOMLText.quoted(manifest.name))
            path = \(TOMLText.quoted(package.directory))
            mode = "\(mode)"
            """
        var environment = PluginEnvironment(
            configurationDirectory: package.directory, sinkDirectory: package.directory, extensions: extensions)
        environment.openSink = { _ throws(SinkError) in throw SinkError("no sinks during a check") }
        environment.stubProvider = { _ in StubProvider(isUnderTest: false) }
        var rejection: String?
        var rules: [Rule] = []
        if needs.isEmpty {
            do {
                let table = try TOMLDocument.parse(text: toml, file: "plugin check")
                let bindings = try PluginBinding.parse((table["plugin"]?.array ?? []).compactMap(\.table))
                let set = try PluginSet(bindings: bindings, directory: "", environment: environment)
                if let mistake = set.mistakes().first { throw mistake.error }
                rules = set.plugins.first?.rules ?? []
                try RuleCheck.run(set)
            } catch let error as ConfigurationError {
                throw PluginError(error)
            } catch let error as PluginError where error.rejection != nil && !manifest.config.isEmpty {
                // Some plugins need one of several keys.
                rejection = error.rejection
            } catch let error as PluginError {
                // The binding was created here, so its location would only confuse the user.
                throw PluginError(
                    location: error.location?.file == "plugin check" ? nil : error.location, orFile: error)
            } catch {
                throw PluginError(message: "\(error)")
            }
        }
        let bytes = package.files.reduce(0) { $0 + $1.bytes.count }
        var lines = [
            "\(manifest.name) \(manifest.version): ok",
            "  hooks         \(list(manifest.hookNames))",
            "  capabilities  \(list(manifest.capabilities.map(\.rawValue).sorted()))",
            "  config        \(list(manifest.config.map(\.name)))",
            "  files         \(package.files.count), \(SettingText.text(size: bytes))",
            "  digest        \(package.digest)",
        ]
        lines += rules.map {
            "  \($0.kind.rawValue)\(String(repeating: " ", count: 14 - $0.kind.rawValue.count))\(HookScope.shown($0.prefix).quotedForJSON)"
        }
        if manifest.isLibrary { lines.append("  library       other plugins can require it") }
        if !manifest.libraries.isEmpty { lines.append("  requires      \(list(manifest.libraries))") }
        if !manifest.providers.isEmpty { lines.append("  providers     \(list(manifest.providers))") }
        if !manifest.writes.isEmpty {
            lines.append("  writes        \(list(manifest.writes.map { HookScope.shown($0).quotedForJSON }))")
        }
        lines += manifest.derived.map { "  derives       \($0.prefix) from \(list($0.sources.map(\.description)))" }
        lines += manifest.scriptDescriptions.map {
            "  \($0.kind)\(String(repeating: " ", count: 14 - $0.kind.count))\($0.text)"
        }
        lines += PluginLint.warnings(package, manifest).map { "  warning       \($0), which plugins do not have" }
        if !needs.isEmpty { lines.append("  not run       init: it needs config \(needs.joined(separator: ", "))") }
        if let rejection { lines.append("  not loaded    init rejects the default configuration: \(rejection)") }
        return lines.joined(separator: "\n") + "\n"
    }

    /// Compiles a package without running it.
    ///
    /// - Returns: the errors that would only show when the code runs, with file and line.
    /// - Throws: the first syntax error.
    package static func errors(
        _ package: PluginPackage, _ manifest: PluginManifest
    ) throws(PluginError) -> [String] {
        try PluginCheck.syntax(package, tests: true)
        return PluginLint.errors(package, manifest).map { "\(package.location(of: $0.file)):\($0.line): \($0.message)" }
    }

    private static func list(_ names: [String]) -> String { names.isEmpty ? "none" : names.joined(separator: ", ") }

    /// The digest of a package, for `digest` in a binding.
    package static func digest(path: String) throws(PluginError) -> String {
        try PluginPackage(directory: path).digest + "\n"
    }

    /// Verifies the hash chains in these files, and the signatures of their checkpoints.
    package static func verifyChains(
        _ sinks: [[String]], keys: [[UInt8]], signers: [CheckpointKey] = [], isStrict: Bool = false
    ) throws(ChainVerifier.Defect) -> String {
        let report = try ChainVerifier.verify(sinks, keys: keys, signers: signers, isStrict: isStrict)
        guard report.records > 0 else { return "no records\n" }
        var text = ""
        for chain in report.chains {
            if report.chains.count > 1 { text += "\(chain.origin):\n" }
            text += "\(chain.records) records hold, \(chain.firstSequence) to \(chain.lastSequence)\n"
            text += "last hash \(chain.lastHash)\n"
            if chain.firstSequence > 1 { text += "records 1 to \(chain.firstSequence - 1) are not in these files\n" }
            text += signatures(chain, areChecked: !signers.isEmpty)
        }
        if report.losses > 0 { text += "gaps that the records report as \"lost records\": \(report.losses)\n" }
        if report.repeats > 0 { text += "repeated records: \(report.repeats)\n" }
        if report.otherLines > 0 { text += "lines without a record: \(report.otherLines)\n" }
        if !report.addedFields.isEmpty {
            text += "added fields, which no hash covers: \(report.addedFields.sorted())\n"
        }
        return text
    }

    private static func signatures(_ report: ChainVerifier.Chain, areChecked: Bool) -> String {
        if report.checkpoints == 0 { return "" }
        if !areChecked { return "\(report.checkpoints) signatures were not checked; --public-key checks them\n" }
        let rest = report.lastSequence - report.signedSequence
        return "signed up to record \(report.signedSequence) at \(report.signedTime)"
            + (rest > 0 ? "; \(rest) later records are not signed\n" : "\n")
    }
}

extension PluginError {
    init(location: TOMLLocation?, orFile other: PluginError) {
        if let location {
            self.init(location: location, message: other.message)
        } else {
            self.init(file: other.file, message: other.message)
        }
    }
}

/// The lines of a file with their numbers. A last line without a newline is still being written, so it is skipped.
final class NumberedLines {
    let path: String
    /// The number of the last line.
    private(set) var number = 0
    private let reader: LineReader
    private var lines = UnsafeRawBufferPointer(start: nil, count: 0)
    private var start = 0

    init(_ path: String) throws(PluginError) {
        self.path = path
        do { reader = try LineReader(path) } catch { throw PluginError(file: path, message: error.message) }
    }

    func next() throws(PluginError) -> ArraySlice<UInt8>? {
        while true {
            if let line = lines.line(from: start) {
                start += line.count + 1
                number += 1
                return [UInt8](line)[...]
            }
            do {
                guard let more = try reader.next() else { return nil }
                lines = more
                start = 0
            } catch {
                throw PluginError(file: "\(path):\(number + 1)", message: error.message)
            }
        }
    }
}
