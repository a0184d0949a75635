import CMoonraftLua
import MoonraftBase

/// Which lines of a package have run. It must outlive the VMs that report to it.
///
/// Unchecked: confined to the thread that runs the tests of the package, like these VMs.
package final class LineCoverage: @unchecked Sendable {
    /// The lines of one file that have code, in order.
    package struct File: Sendable {
        package let path: String
        package let lines: [(number: Int, hasRun: Bool)]
    }

    package let pointer: OpaquePointer
    private let sources: [(file: PluginPackage.File, states: UnsafePointer<UInt8>)]
    private let owner = ThreadOwner()

    package init(_ package: PluginPackage) {
        guard let pointer = moonraft_coverage_create() else { preconditionFailure("out of memory for the coverage") }
        self.pointer = pointer
        sources = package.code.map { ($0, moonraft_coverage_add(pointer, package.chunk($0), $0.lua, $0.lua.count)) }
    }

    deinit { moonraft_coverage_destroy(pointer) }

    package var files: [File] {
        owner.assertCurrent()
        return sources.map { file, states in
            let texts = file.lua.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
            let numbers = (1...texts.count).filter {
                states[$0] != MOONRAFT_LINE_WITHOUT_CODE && !Self.onlyEndsBlocks(texts[$0 - 1])
            }
            return File(path: file.path, lines: numbers.map { ($0, states[$0] == MOONRAFT_LINE_RUN) })
        }
    }

    /// The compiler attributes its own instructions to lines such as `end)` and `else -- a comment`.
    private static func onlyEndsBlocks(_ line: ArraySlice<UInt8>) -> Bool {
        let words = String(decoding: line, as: UTF8.self).split { $0.isWhitespace || ")},;".contains($0) }
        return words.prefix { !$0.hasPrefix("--") }.allSatisfy { $0 == "end" || $0 == "else" }
    }
}
