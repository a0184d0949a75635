// What tests do with the plugin of a served node.

import MoonraftPluginRuntime
import MoonraftTOML
import Testing

@testable import MoonraftAPI
@testable import MoonraftPluginHost

extension ServedNode {
    func engine() throws -> PolicyEngine { try #require(try onLoop { $0.path.gate?.engine }) }

    /// Loads the plugin again, with these lines in its binding.
    func rebind(_ lines: String) throws {
        let table = try TOMLDocument.parse(text: "[[plugin]]\nname = \"test\"\n\(lines)\n", file: "node.toml")
        try engine().reload(
            try PluginBinding.parse((table["plugin"]?.array ?? []).compactMap(\.table)),
            for: .reload(how: "test", by: PluginIdentity()))
        // The plugin thread responds to a scrape only after it has started the new feeds.
        try engine().collectMetrics(on: try #require(server.rpc.loops.first).eventLoop).wait()
    }

    /// The lines of a file of the plugin, as soon as there are so many.
    func lines(_ file: String, count: Int) -> [String] {
        _ = eventually { lines(file).count >= count }
        return lines(file)
    }
}
