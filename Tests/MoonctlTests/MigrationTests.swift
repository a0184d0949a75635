import Testing

@testable import moonctl

@Suite struct MigrationTests {
    /// The copy keeps at least as much history as etcd, and not much more.
    @Test func compactionsOfEtcdAreNoticed() async {
        let start = ContinuousClock.now
        var compactions = SourceCompactions(at: start)
        var compacted: Int64 = 0
        func newest(_ current: Int64, after minutes: Int) async -> Int64? {
            await compactions.newest(current, at: start + .seconds(60 * minutes)) { $0 < compacted }
        }
        #expect(await newest(100, after: 0) == nil)
        #expect(await newest(200, after: 1) == nil)
        #expect(await newest(300, after: 2) == nil)
        compacted = 250
        #expect(await newest(400, after: 3) == 200)
        #expect(await newest(400, after: 4) == nil)
        compacted = 1000
        // Not asked again so soon.
        #expect(await newest(1000, after: 4) == nil)
        #expect(await newest(1000, after: 5) == 400)
    }
}
