import MoonraftBase
import Synchronization
import Testing

@testable import MoonraftArchive
@testable import MoonraftCryptography

/// A restore tells an object that it cannot read now from one that is lost.
struct UnreadableArchiveTests {
    private static let busy = ArchiveError("SlowDown", kind: .unavailable)

    @Test(arguments: [60, 61]) func aReaderWaitsOneMinute(busySeconds: Int) {
        let policy = RetryPolicy.withoutSleep()
        let end = policy.now() + .seconds(busySeconds)
        let store = InterruptedStore(base: MemoryStore()) { _ in if policy.now() < end { throw Self.busy } }
        #expect((try? RetryingStore(base: store, policy: policy).list("")) == (busySeconds == 60 ? [] : nil))
    }

    @Test func aRestoreThatMakesProgressOutlastsAnyNumberOfFailures() throws {
        let member = try ArchivingMember.withBase()
        try member.archive("key")
        let calls = Atomic(0)
        let store = InterruptedStore(base: member.store) { _ in
            if !calls.add(1, ordering: .relaxed).newValue.isMultiple(of: 10) { throw Self.busy }
        }
        #expect(try store.keys() == ["key": "1"])
    }

    @Test func aBusyBucketOrAMissingPermissionDoesNotAdviseALoss() throws {
        let member = try ArchivingMember.withBase()
        try member.archive("key")
        func failure(after error: ArchiveError) -> String {
            InterruptedStore(base: member.store) { if $0?.hasPrefix(ChangesName.prefix) == true { throw error } }
                .failure()
        }
        #expect(failure(after: Self.busy).hasSuffix("SlowDown. Run the command again later"))
        #expect(failure(after: ArchiveError("AccessDenied")) == "AccessDenied")
        #expect(failure(after: ArchiveError(missing: "it")).hasSuffix("--to r1 restores it"))
    }

    @Test func aMissingKeyDoesNotAdviseALossButDamageDoes() throws {
        let key = AgeIdentity()
        let member = try ArchivingMember.withBase()
        try member.archive("key")
        let store = member.store
        let name = try #require(store.changes.last).text
        let frames = try #require(store.objects[name])
        try store.write(name, for: [AgeRecipient(of: key)], { try $0(frames) })
        func advisesLoss(_ identities: [AgeIdentity]) throws -> Bool {
            let error = try #require(throws: ArchiveError.self) { try store.keys(identities: identities) }
            return error.description.contains("last good point")
        }
        #expect(try !advisesLoss([]) && !advisesLoss([AgeIdentity()]))
        store.objects[name]?.removeLast()
        #expect(try advisesLoss([key]))
    }
}
