import Foundation
import MoonraftBase
import MoonraftMVCC
import MoonraftNode
import MoonraftStateMachine
import MoonraftWire
import NIOCore
import Testing

@testable import MoonraftAPI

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
        while usedBytes < 8_000_000, shares.take(growth, of: user, usedBytes: usedBytes, now: now) {
            usedBytes += growth.bytes
        }
        shares.noteRejection(growth, of: user, usedBytes: usedBytes, now: now)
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

    @Test mutating func aShareIsRenewedOnlyAfterAnHourWithoutARejection() {
        fill(as: "careless")
        for _ in 0..<3 {
            now = now + .minutes(59)
            #expect(fill(as: "careless") == 0)
        }
        now = now + .minutes(60)
        #expect(fill(as: "careless") > 0)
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

    @Test func aFullIndexRaisesTheAlarmUntilKeysAreDeletedAndCompacted() throws {
        try withSmallIndex { served in
            let disarm = Etcdserverpb_AlarmRequest.with {
                $0.action = .deactivate
                $0.memberID = served.node.memberID.rawValue
                $0.alarm = .nospace
            }
            #expect(fill(served, keyBytes: 500) == .noSpace)
            #expect(eventually { served.node.status.hasNoSpaceAlarm })
            #expect(served.call(.alarm, disarm.encoded) == .ok)
            #expect(served.write("new") == .noSpace)
            #expect(eventually { served.node.status.hasNoSpaceAlarm })

            #expect(served.delete("k/", to: "k0") == .ok)
            #expect(served.call(.compact, Encoded.compaction(served.node.store.currentRevision)) == .ok)
            #expect(served.call(.alarm, disarm.encoded) == .ok)
            for key in ["first", "second", "third"] { #expect(served.write(key) == .ok) }
        }
    }
}
