// Where new feeds of the cluster's set begin, on members that were there and on those that come later.

import MoonraftBase
import Testing

@testable import MoonraftAPI
@testable import MoonraftPluginHost
@testable import MoonraftStateMachine

@Suite struct FeedOriginTests {
    private var cluster = PluginState()

    /// Activates a new set with these bindings; nil rolls back.
    private mutating func activate(_ bindings: [String]?, at revision: Int64, rejection: String = "") throws {
        if let bindings {
            let digest = "sha256:" + String(repeating: "a", count: 64)
            try cluster.add(chunk: [1], 0, of: 1, digest: digest)
            let set = PluginSetRecord(
                bindings: bindings.map { "[[plugin]]\nname = \"p\"\n\($0)\n" }.joined(),
                packages: [PluginPackageRecord(name: "p", version: "1.0.0", digest: digest)])
            _ = try cluster.add(set, base: nil)
        }
        let id = try cluster.activate(bindings == nil ? .previous : .head).id
        _ = cluster.conclude(id, members: [MemberID](), absent: [], by: 1, rejection: rejection, revision: revision)
    }

    @Test mutating func aNewFeedOfTheSetMissesNothingAfterItsActivation() throws {
        try activate(["id = 'b'"], at: 5, rejection: "no")
        try activate(["id = 'a'", "id = 'b'\nmode = 'off'"], at: 10)
        try activate(["id = 'b'"], at: 20)
        try activate(nil, at: 30)
        var present = FeedOrigins(floor: 0)
        let steps = [UInt64(2), 2, 3].map { present.start($0, of: cluster) }
        #expect(steps == [["a": 10], [:], ["b": 20]])
        var late = FeedOrigins(floor: 0)
        var restored = FeedOrigins(floor: 40)
        let found = [late.start(4, of: cluster), restored.start(4, of: cluster)]
        #expect(found == [["a": 10, "b": 20], ["a": 40, "b": 40]])
    }
}
