import Foundation
import MoonraftBase
import MoonraftMVCC
import MoonraftNode
import MoonraftStateMachine
import MoonraftWire
import NIOCore
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture

@Suite struct IndexSharesTests {
    private var shares = Self.newShares()
    private var usedBytes = 0
    private var now = NIODeadline.uptimeNanoseconds(0)

    private static func newShares() -> IndexShares {
        var store = MVCCConfiguration()
        store.indexQuotaBytes = 8_000_000
        return IndexShares(store)
    }

    /// Writes until the user is rejected, and returns the bytes that it has added.
    @discardableResult
    private mutating func fill(as user: String?, newKeysOf length: Int = 50) -> Int {
        let growth = IndexGrowth(bytes: 1000, maxNewKeyBytes: length)
        let before = usedBytes
        while usedBytes < 8_000_000, let claim = shares.take(growth, of: user, usedBytes: usedBytes, now: now) {
            usedBytes += growth.bytes
            shares.finish(claim, as: .init(revision: 5, createdKey: length > 0 ? [1] : nil))
        }
        shares.noteRejection(growth, of: user, usedBytes: usedBytes)
        return usedBytes - before
    }

    @Test mutating func longKeysMayTakeThreeQuartersAndShortOnesTheRest() {
        #expect(fill(as: nil, newKeysOf: 1025) == 6_000_000)
        #expect(fill(as: nil, newKeysOf: 1024) == 2_000_000)
    }

    @Test mutating func aLoneUserGetsMostAndCanStillUpdateAndOthersCanStillCreate() {
        #expect(fill(as: "careless") == 7_111_000)
        #expect(fill(as: "careless", newKeysOf: 0) == 296_000)
        #expect(fill(as: "other") == 66_000)
    }

    @Test mutating func restartsAndOtherMembersDoNotLetOneUserFillTheIndex() {
        for _ in 0..<9 {
            shares = Self.newShares()
            fill(as: "careless")
        }
        #expect(fill(as: "other") > 30_000)
    }

    @Test mutating func aUserWhoKeepsTryingGetsASmallerShareEveryHour() {
        fill(as: "careless")
        for _ in 0..<24 {
            now = now + .minutes(59)
            #expect(fill(as: "careless") == 0)
            now = now + .minutes(1)
            #expect(fill(as: "careless") > 0)
        }
        #expect(usedBytes < 7_260_000)
        now = now + .hours(2)
        #expect(fill(as: "careless") > 80_000)
    }

    @Test mutating func aCompactionReturnsAShareAtOnce() {
        fill(as: "careless")
        for _ in 0..<3 {
            let added = fill(as: "locker")
            #expect(added == 98_000)
            usedBytes -= added
        }
    }

    @Test(arguments: [true, false]) mutating func writesThatAddNothingCountOnlyUntilTheyFinish(finishes: Bool) {
        let growth = IndexGrowth(bytes: 1000, maxNewKeyBytes: 50)
        var granted = 0
        while granted < 500, let claim = shares.take(growth, of: "user", usedBytes: 7_200_000, now: now) {
            granted += 1
            if finishes { shares.finish(claim, as: nil) }
        }
        #expect(granted == (finishes ? 500 : 100))
    }

    /// Another user's growth takes the place of what the compaction frees, so the size of the index shows nothing.
    @Test(
        arguments: [
            (50, 5, nil, true), (50, 5, 6, true), (50, 5, 5, false),
            (50, 4, nil, false), (0, 5, 1, true), (0, 4, 1, false),
        ] as [(Int, Int64, Int64?, Bool)])
    mutating func aUserIsChargedUntilItsOwnWritesAreFreed(
        keyBytes: Int, compacted: Int64, created: Int64?, isReturned: Bool
    ) {
        usedBytes = 7_000_000
        fill(as: "user", newKeysOf: keyBytes)
        let growth = IndexGrowth(bytes: 1000, maxNewKeyBytes: keyBytes)
        shares.refund(growth, of: "user", compactRevision: compacted) { _ in created }
        #expect(shares.allows(growth, of: "user", usedBytes: usedBytes, now: now) == isReturned)
    }

    @Test mutating func failedWritesAreNotChargedWhileOthersGrow() throws {
        let growth = IndexGrowth(bytes: 1000, maxNewKeyBytes: 50)
        for number in 0..<500 {
            let claim = shares.take(growth, of: "user", usedBytes: 7_000_000 + number * 1000, now: now)
            shares.finish(try #require(claim), as: nil)
        }
    }

    @Test mutating func manyUsersTogetherCanReachTheAlarm() {
        for number in 0..<100 { fill(as: "user \(number)") }
        #expect(usedBytes == 8_000_000)
    }
}

@Suite struct IndexQuotaTests {
    private func withSmallIndex(_ body: (ServedNode) throws -> Void) throws {
        try withNode(node: { $0.store.indexQuotaBytes = 200_000 }, body)
    }

    /// Creates keys until that fails, and returns the error.
    private func fill(_ served: ServedNode, keyBytes: Int, as token: CallHeaders = []) -> RPCStatus? {
        for batch in 0..<1000 {
            let keys = (0..<4).map { "k/\(batch)/\($0)" + String(repeating: "x", count: keyBytes) }
            let status = served.call(.txn, Encoded.txn(putting: keys), metadata: token)
            if status != .ok { return status }
        }
        return nil
    }

    @Test(arguments: [500, 5000]) func oneUserCannotFillTheIndexForEverybody(keyBytes: Int) throws {
        try withSmallIndex { served throws in
            served.switchAuthenticationOn()
            #expect(fill(served, keyBytes: keyBytes, as: try served.logIn("root")) == .noSpace)
            #expect(served.node.store.indexQuotaUse > 130_000)
            #expect(served.write("open", as: try served.logIn("guest")) == .ok)
            #expect(!served.node.status.hasNoSpaceAlarm)
        }
    }

    private func putShortKeys(_ numbers: Range<Int>, _ served: ServedNode, as token: CallHeaders = []) -> RPCStatus {
        served.call(.txn, Encoded.txn(putting: numbers.map { "k/\($0)" }), metadata: token)
    }

    /// The histories of 38 keys become large blocks, and those of 76 keys stay small.
    @Test(arguments: [38, 76]) func historiesThatGrowTogetherDoNotJumpOverTheShares(keys: Int) throws {
        try withSmallIndex { served throws in
            served.switchAuthenticationOn()
            let root = try served.logIn("root")
            #expect((0..<1000).contains { _ in putShortKeys(0..<keys, served, as: root) == .noSpace })
            #expect((150_000..<195_000).contains(served.node.store.indexQuotaUse))
            #expect(served.write("open", as: try served.logIn("guest")) == .ok)
        }
    }

    private func fillWithTombstones(_ served: ServedNode, versions: Int = 1) {
        for first in stride(from: 0, to: 20_000, by: 100) where served.node.store.indexQuotaUse < 150_000 {
            for _ in 0..<versions { #expect(putShortKeys(first..<first + 100, served) == .ok) }
        }
        #expect(served.delete("k/", to: "k0") == .ok)
    }

    private func disarm(_ served: ServedNode) -> RPCStatus {
        let request = Etcdserverpb_AlarmRequest.with {
            $0.action = .deactivate
            $0.memberID = served.node.memberID.rawValue
            $0.alarm = .nospace
        }
        return served.call(.alarm, request.encoded)
    }

    @Test func tombstonesThatTheNextQuotaCompactionFreesRaiseNoAlarm() throws {
        func configure(_ node: inout NodeOptions) {
            node.store.indexQuotaBytes = 200_000
            node.replica.quotaCompaction = .init(percent: 50, retention: 0)
        }
        try withNode(options: { $0.maxSpaceWait = .milliseconds(50) }, node: configure) { served in
            // The first compaction begins a pause, during which the tombstones fill the index.
            #expect(served.write("long" + String(repeating: "x", count: 80_000)) == .ok)
            #expect(eventually { served.node.store.compactRevision > 0 })
            fillWithTombstones(served)
            _ = served.write("new")
            #expect(served.delete("long", to: "lonh") == .ok)
            #expect(!served.node.status.hasNoSpaceAlarm)
        }
    }

    @Test func aDeleteBeyondTheMemoryIsRejectedButItsPartsAreServed() throws {
        try withNode(node: { $0.memory = .init(bytes: 128 << 20) }) { served in
            let long = String(repeating: "x", count: 1 << 19)
            for number in 10..<74 { #expect(served.write("k/\(number)" + long) == .ok) }
            let status = served.delete("k/", to: "k0")
            #expect(status.code == .invalidArgument && status.message.contains("at least 2 parts"))
            #expect(served.node.store.keyCount == 64)
            #expect(served.delete("k/", to: "k/42") == .ok)
            #expect(served.delete("k/", to: "k0") == .ok)
        }
    }

    /// With nine versions, the delete doubles each history.
    @Test(arguments: [1, 9]) func anIndexFullOfTombstonesRaisesTheAlarmUntilItIsCompacted(versions: Int) throws {
        try withSmallIndex { served in
            let store = served.node.store
            #expect(served.write("other") == .ok)
            fillWithTombstones(served, versions: versions)
            #expect(served.write("other") == .ok)
            #expect(served.write("new") == .noSpace)
            #expect(eventually { served.node.status.hasNoSpaceAlarm })

            #expect(served.delete("other", to: "p") == .ok)
            #expect(served.call(.compact, Encoded.compaction(store.currentRevision)) == .ok)
            #expect(disarm(served) == .ok)
            #expect(served.write("new") == .ok)
            #expect(eventually { store.indexBytesInUse < 50_000 })
        }
    }

    @Test func creatingAndDeletingWithoutCompactionIsBounded() throws {
        try withSmallIndex { served in
            for first in stride(from: 0, to: 20_000, by: 100) {
                guard putShortKeys(first..<first + 100, served) == .ok else { break }
                #expect(served.delete("k/", to: "k0") == .ok)
            }
            #expect((200_000..<225_000).contains(served.node.store.indexBytesInUse))
        }
    }

    @Test func failedPutsDoNotUseUpAShare() throws {
        try withSmallIndex { served throws in
            served.switchAuthenticationOn()
            #expect(fill(served, keyBytes: 500, as: try served.logIn("root")) == .noSpace)
            let guest = try served.logIn("guest")
            let put = Etcdserverpb_PutRequest.with {
                $0.key = Data("open".utf8)
                $0.lease = 77
            }
            #expect((0..<100).allSatisfy { _ in served.call(.put, put.encoded, metadata: guest).code == .notFound })
        }
    }

    @Test func aFullIndexRaisesTheAlarmUntilKeysAreDeletedAndCompacted() throws {
        try withSmallIndex { served in
            #expect(fill(served, keyBytes: 500) == .noSpace)
            #expect(eventually { served.node.status.hasNoSpaceAlarm })
            #expect(disarm(served) == .ok)
            #expect(served.write("new") == .noSpace)
            #expect(eventually { served.node.status.hasNoSpaceAlarm })

            #expect(served.delete("k/", to: "k0") == .ok)
            #expect(served.call(.compact, Encoded.compaction(served.node.store.currentRevision)) == .ok)
            #expect(disarm(served) == .ok)
            for key in ["first", "second", "third"] { #expect(served.write(key) == .ok) }
        }
    }
}
