import Testing

@testable import moonctl

@Suite struct MigrationTests {
    /// The copy keeps at least as much history as etcd, and not much more.
    @Test func compactionsOfEtcdAreNoticed() {
        let start = ContinuousClock.now
        var compactions = SourceCompactions(at: start)
        var compacted: Int64 = 0
        func newest(_ current: Int64, after minutes: Int) -> Int64? {
            compactions.newest(current, at: start + .seconds(60 * minutes)) { $0 < compacted }
        }
        #expect(newest(100, after: 0) == nil)
        #expect(newest(200, after: 1) == nil)
        #expect(newest(300, after: 2) == nil)
        compacted = 250
        #expect(newest(400, after: 3) == 200)
        #expect(newest(400, after: 4) == nil)
        compacted = 1000
        // Not asked again so soon.
        #expect(newest(1000, after: 4) == nil)
        #expect(newest(1000, after: 5) == 400)
    }
}
