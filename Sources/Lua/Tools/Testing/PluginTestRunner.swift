import FoundationEssentials
import Glibc
import MoonraftDisk
import MoonraftPluginRuntime

/// Runs the tests of a plugin package (docs/plugins/develop.md). It counts instructions exactly, so calls take longer than
/// in a node.
package enum PluginTestRunner {
    /// Runs every `tests/*_test.lua` of the package at `path`.
    ///
    /// - Parameters:
    ///   - updatesGolden: write golden files instead of comparing with them.
    ///   - filter: only the tests run whose name or file contains it.
    /// - Throws: why the package cannot be read.
    package static func run(
        path: String, updatesGolden: Bool = false, filter: String? = nil, measuresCoverage: Bool = false,
        seed: UInt64 = 1, extensions: PluginExtensions = .init()
    ) throws(PluginError) -> PluginTestReport {
        let package = try PluginPackage(directory: path)
        let manifest = try PluginManifest(package)
        let libraries = manifest.isLibrary ? [try PluginLibrary(package)] : try PluginLibrary.beside(package, manifest)
        let coverage = measuresCoverage ? LineCoverage(package) : nil
        var report = PluginTestReport(plugin: package.name, seed: seed)
        for file in package.files where file.path.hasPrefix("tests/") && file.path.hasSuffix("_test.lua") {
            let driver = TestDriver(
                package, LuaSources(package, libraries), updatesGolden: updatesGolden, seed: seed,
                extensions: extensions)
            driver.coverage = coverage
            report.cases.append(contentsOf: driver.run(file, filter: filter))
            report.maxima.merge(driver.maxima, uniquingKeysWith: +)
        }
        report.coverage = coverage?.files ?? []
        return report
    }

    /// Runs the tests of a package that is only in memory. Tests can read files of their package, so it is written to a
    /// temporary directory.
    ///
    /// - Parameter directory: is created and removed afterwards.
    package static func run(
        _ package: PluginPackage, beside others: [PluginPackage] = [], in directory: String,
        extensions: PluginExtensions = .init()
    )
        throws(PluginError) -> PluginTestReport
    {
        let files = FileManager.default
        try? files.removeItem(atPath: directory)
        defer { try? files.removeItem(atPath: directory) }
        let path = "\(directory)/\(package.name)"
        do {
            for (name, file) in (others + [package]).flatMap({ package in package.files.map { (package.name, $0) } }) {
                let target = "\(directory)/\(name)/\(file.path)"
                let parent = parentDirectory(of: target)
                try files.createDirectory(
                    atPath: parent, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
                try Data(file.bytes).write(to: URL(fileURLWithPath: target))
            }
        } catch {
            throw PluginError(file: path, message: "\(error)")
        }
        return try run(path: path, extensions: extensions)
    }

    /// Runs the tests of a package that is only in memory, and describes the first failure. Nil if no test fails.
    package static func firstFailure(
        of package: PluginPackage, beside others: [PluginPackage], in directory: String,
        extensions: PluginExtensions = .init()
    )
        throws -> String?
    {
        let failures = try run(package, beside: others, in: directory, extensions: extensions).failures
        return failures.first.map {
            "\(failures.count) tests of \(package.name) fail, first \"\($0.name)\": \($0.failure ?? "")"
        }
    }
}

/// The result of a plugin's tests.
package struct PluginTestReport: Sendable {
    package struct Case: Sendable {
        package let file: String
        package let name: String
        /// The message, which starts with file and line. Nil if the test passed.
        package let failure: String?
        /// What the test and its plugins have printed or logged. Warnings and errors are left out if it has passed.
        package var output: [String] = []
    }

    /// The number of calls of a hook, and the most that one of them has used.
    package struct Maximum: Sendable {
        package var calls = 1
        package let instructions: UInt64
        package let nanoseconds: UInt64

        static func + (a: Self, b: Self) -> Self {
            Self(
                calls: a.calls + b.calls, instructions: max(a.instructions, b.instructions),
                nanoseconds: max(a.nanoseconds, b.nanoseconds))
        }
    }

    package let plugin: String
    package var cases: [Case] = []
    package var maxima: [PluginHook: Maximum] = [:]
    /// Empty unless it was measured.
    package var coverage: [LineCoverage.File] = []
    package let seed: UInt64

    package var failures: [Case] { cases.filter { $0.failure != nil } }
    /// Also false if there are no tests.
    package var succeeded: Bool { !cases.isEmpty && failures.isEmpty }

    /// The report as printed by `plugin test`.
    package var text: String {
        var lines: [String] = []
        for test in cases {
            lines.append("\(test.failure == nil ? "ok   " : "FAIL ") \(test.file): \(test.name)")
            if let failure = test.failure { lines.append("      \(failure)") }
            lines += test.output.map { "      | \($0)" }
        }
        if !maxima.isEmpty {
            lines.append("")
            lines.append("hook              calls  most instructions   most µs")
            for hook in PluginHook.allCases {
                guard let most = maxima[hook] else { continue }
                lines.append(
                    Self.left(hook.name, 16) + Self.right(most.calls, 7) + Self.right(most.instructions, 19)
                        + Self.right(most.nanoseconds / 1000, 10))
            }
        }
        if !coverage.isEmpty { lines += [""] + coverageLines }
        lines.append("")
        lines.append(
            "\(plugin): \(cases.count) tests, \(failures.count) failed" + (cases.isEmpty ? "; there are no tests" : "")
                + " (seed \(seed))")
        return lines.joined(separator: "\n") + "\n"
    }

    private var coverageLines: [String] {
        let rows = coverage.map { ($0.path, $0.lines, Self.missed($0)) } + [("total", coverage.flatMap(\.lines), "")]
        let width = rows.map(\.0.count).max() ?? 0
        return [Self.left("file", width) + "  lines    run  coverage  not run"]
            + rows.map { name, lines, missed in
                let run = lines.count(where: \.hasRun)
                let percent = lines.isEmpty ? 100 : run * 100 / lines.count
                return Self.left(name, width) + Self.right(lines.count, 7) + Self.right(run, 7)
                    + Self.right("\(percent)%", 10) + (missed.isEmpty ? "" : "  \(missed)")
            }
    }

    /// `7, 12-15`. A range goes on across lines without code.
    private static func missed(_ file: LineCoverage.File) -> String {
        file.lines.split(whereSeparator: \.hasRun).map { lines in
            (lines.prefix(1) + lines.dropFirst().suffix(1)).map { "\($0.number)" }.joined(separator: "-")
        }.joined(separator: ", ")
    }

    private static func left(_ text: String, _ width: Int) -> String {
        text + String(repeating: " ", count: max(0, width - text.count))
    }

    private static func right(_ value: some CustomStringConvertible, _ width: Int) -> String {
        left("", width - value.description.count) + value.description
    }
}
