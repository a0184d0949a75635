import Foundation
import Testing

/// The files of this repository, by their paths from its root.
enum Repository {
    private static let root = URL(filePath: #filePath).resolvingSymlinksInPath().appending(path: "../../../..")
    /// Two tests may write different parts of one page.
    private static let pageLock = NSLock()

    static func path(_ name: String) -> String { root.standardized.appending(path: name).path }

    static func text(of name: String) throws -> String { try String(contentsOfFile: path(name), encoding: .utf8) }

    /// Compares a committed file with its generated text, or writes it if `make docs` runs.
    static func expect(_ name: String, is generated: String) throws {
        guard ProcessInfo.processInfo.environment["UPDATE_REFERENCE"] == nil else {
            return try generated.write(toFile: path(name), atomically: true, encoding: .utf8)
        }
        #expect(try text(of: name) == generated, "run make docs, which writes \(name)")
    }

    /// The same for the part of a page that lies between two lines.
    static func expect(_ name: String, from first: String, to last: String, is generated: String) throws {
        pageLock.lock()
        defer { pageLock.unlock() }
        var page = try text(of: name)
        let start = try #require(page.firstRange(of: first + "\n"), "\(name) lacks \(first)").upperBound
        let end = try #require(page[start...].firstRange(of: last), "\(name) lacks \(last)").lowerBound
        page.replaceSubrange(start..<end, with: generated)
        try expect(name, is: page)
    }

    /// The same for a list of the documents on plugins.
    static func expect(_ name: String, list: String, is generated: String) throws {
        try expect(name, from: "<!-- list \(list) -->", to: "<!-- end of list -->", is: "\n" + generated + "\n")
    }
}
