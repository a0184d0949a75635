import FoundationEssentials
import Glibc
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
                let parent = String(target[..<(target.lastIndex(of: "/") ?? target.endIndex)])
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
