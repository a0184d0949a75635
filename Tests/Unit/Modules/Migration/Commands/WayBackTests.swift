import FoundationEssentials
import MoonraftMigrationMessages
import MoonraftWire
import Testing

@testable import MoonraftMigrationCommands

private func put(_ key: String, bytes: Int = 1) -> Mvccpb_Event {
    .with {
        $0.kv.key = Data(key.utf8)
        $0.kv.value = Data(count: bytes)
    }
}

private func delete(_ key: String) -> Mvccpb_Event {
    .with {
        $0.type = .delete
        $0.kv.key = Data(key.utf8)
    }
}

private let pin = HistoryPin(revision: 1)

/// The revisions of the first round, if these begin at revision 2.
private func round(_ revisions: [[Mvccpb_Event]], maxOps: Int = 128) -> ClosedRange<Int64>? {
    ReplayRound(zip(2..., revisions).map(RevisionChanges.init)[...], pin, maxOps: maxOps)?.revisions
}

@Suite struct WayBackTests {
    @Test func aRoundEndsBeforeADeleteThatWouldMakeAnEarlierPutLookMissing() {
        #expect(round([[put("a")], [put("b")], [delete("a")]]) == 2...3)
        #expect(round([[delete("a")], [put("a")], [put("a")], [delete("b")]]) == 2...5)
    }

    @Test func aRoundStaysWithinItsBounds() {
        #expect(round(Array(repeating: [put("a")], count: 100)) == 2...17)
        #expect(round(Array(repeating: [put("a", bytes: 5000)], count: 100)) == 2...4)
        #expect(round([[put("a"), put("b")], [delete("c")], [put("d")]], maxOps: 7) == 2...3)
        #expect(round([[put("a", bytes: 20_000)]]) == nil)
    }

    @Test func aLargeRevisionIsNestedWithinTheLimitOfOperations() throws {
        /// The puts, if no transaction has more operations than its parents leave it.
        func puts(in operations: [Etcdserverpb_RequestOp], maxOps: Int) -> [Etcdserverpb_RequestOp] {
            guard operations.count <= maxOps else { return [] }
            return operations.flatMap {
                $0.requestPut.key.isEmpty ? puts(in: $0.requestTxn.success, maxOps: maxOps - operations.count) : [$0]
            }
        }
        for count in [14, 15, 49, 50, ReplayRound.capacity(16)] {
            let changes = RevisionChanges(revision: 2, events: (0..<count).map { put("\($0)") })
            let request = try #require(ReplayRound(changes, as: changes.operations, pin, maxOps: 16)).request
            #expect(request.success.first == pin.read && puts(in: request.success, maxOps: 16) == changes.operations)
        }
        let changes = RevisionChanges(revision: 2, events: (0...ReplayRound.capacity(16)).map { put("\($0)") })
        #expect(ReplayRound(changes, as: changes.operations, pin, maxOps: 16) == nil)
    }

    @Test func aNoteCountsOnlyWithAllItsParts() throws {
        func note(revision: UInt64, bytes: Int) throws -> [Authpb_Permission] {
            var accounts = Moonraftpb_ClusterAccounts()
            accounts.revision = revision
            accounts.roles = [.with { $0.name = Data(count: bytes) }]
            return try AccountsNote.permissions(for: accounts)
        }
        let old = try note(revision: 1, bytes: 1)
        let new = try note(revision: 2, bytes: 600_000)
        #expect(AccountsNote.accounts(in: old + new.dropLast())?.revision == 1)
        #expect(AccountsNote.accounts(in: old + new.reversed())?.roles.first?.name.count == 600_000)
    }

    @Test func theLagIsTheAgeOfTheNewestStateThatTheFollowerHas() {
        let start = ContinuousClock.now
        var lag = Lag(at: start)
        for second in 1...10 { lag.source(has: Int64(second * 100), at: start + .seconds(second)) }
        lag.follower(has: 450)
        #expect(lag.seconds(at: start + .seconds(10)) == 5)
        lag.follower(has: 1000)
        #expect(lag.seconds(at: start + .seconds(10)) == 0)
        #expect(lag.seconds(at: start + .seconds(70)) == 59)
    }
}
