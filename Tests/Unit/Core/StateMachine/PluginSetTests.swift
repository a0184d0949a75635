// Property: the cluster's plugins take effect at one place in the log, when all members agree and not before. Method:
// commands applied to one state machine, as the members and the leader propose them.

import MoonraftBase
import Testing

@testable import MoonraftStateMachine

@Suite struct PluginSetTests {
    private static let digest = "sha256:" + String(repeating: "a", count: 64)
    private static let other = "sha256:" + String(repeating: "b", count: 64)

    /// A cluster of three members with the sets 1 and 2.
    private func cluster() -> Machine {
        let machine = Machine()
        machine.found((1...3).map { Member(id: $0, name: "m\($0)", peerURLs: ["http://m\($0)"], clientURLs: []) })
        for digest in [Self.digest, Self.other] {
            machine.apply(Command.pluginChunk([1, 2], 0, of: 1, digest: digest))
        }
        #expect(machine.push(Self.digest).error == nil)
        #expect(machine.push(Self.other).error == nil)
        return machine
    }

    private func put(_ machine: Machine, under activation: UInt64) -> ApplyError? {
        machine.apply(Command.evaluated(Command.encode(kind: .put, body: Put("k", "v").message), under: activation))
            .error
    }

    // MARK: Details

    @Test func aSetKeepsItsBytes() {
        let package = PluginPackageRecord(name: "a", version: "1", digest: "d")
        let entry = Command.pluginSet(PluginSetRecord(bindings: "x", packages: [package], created: 5), base: 0)
        #expect(Command.body(of: entry) == [10, 16, 18, 1, 120, 26, 9, 10, 1, 97, 18, 1, 49, 26, 1, 100, 32, 5])

    }

    @Test(arguments: [("ann", "", ""), ("", "why", ""), ("", "", "next")])
    func detailsAreStored(author: String, message: String, shadow: String) throws {
        let machine = cluster()
        var packages = [PluginPackageRecord(name: "limit", version: "1", digest: Self.digest)]
        if !shadow.isEmpty { packages.append(.init(name: "limit", version: "2", digest: Self.other, shadow: shadow)) }
        let entry = Command.pluginSet(PluginSetRecord(packages: packages, author: author, message: message), base: 2)
        #expect(machine.apply(entry).error == nil)
        machine.commit()
        let restarted = try machine.restarted().state
        let set = try #require(restarted.plugins.sets[3])
        #expect(set.author == author && set.message == message && set.packages == packages)
        #expect(restarted.stateHash() == machine.state.stateHash())
    }

    @Test(arguments: [(256, 1024, true), (257, 0, false), (0, 1025, false)])
    func authorAndMessageAreBounded(author: Int, message: Int, fits: Bool) {
        let set = PluginSetRecord(
            packages: [PluginPackageRecord(name: "limit", version: "1", digest: Self.digest)],
            author: String(repeating: "a", count: author), message: String(repeating: "m", count: message))
        #expect(cluster().apply(Command.pluginSet(set, base: nil)).error == (fits ? nil : .malformed))
    }

    // MARK: Activations

    @Test func aSetIsInForceWhenTheLeaderConcludesItAndAllHaveAgreed() {
        let machine = cluster()
        machine.apply(Command.pluginActivate(.set(1)))
        #expect(machine.state.plugins.pending?.id == 1)
        machine.apply(Command.pluginVote(1, by: 1))
        machine.apply(Command.pluginVote(1, by: 2))
        // The leader was wrong about member 3.
        machine.apply(Command.pluginConclude(1, absent: []))
        #expect(machine.state.plugins.active == 0)
        machine.apply(Command.pluginVote(1, by: 3))
        let result = machine.apply(Command.pluginConclude(1, absent: []))
        guard case .pluginsDecided(let activation) = result.effect else {
            Issue.record("\(result.effect)")
            return
        }
        #expect(activation.reason.isEmpty && activation.set == 1)
        #expect(machine.state.plugins.active == 1)
        #expect(machine.state.plugins.pending == nil)
    }

    @Test func aMemberThatIsAwayDoesNotHoldItUp() {
        let machine = cluster()
        machine.apply(Command.pluginActivate(.set(1)))
        for member in [1, 3] as [UInt64] { machine.apply(Command.pluginVote(1, by: MemberID(member))) }
        machine.apply(Command.pluginConclude(1, absent: [2]))
        #expect(machine.state.plugins.active == 1)
    }

    @Test func oneRejectionChangesNothingAndIsRemembered() {
        let machine = cluster()
        machine.activate(.set(1))
        machine.apply(Command.pluginActivate(.set(2)))
        machine.apply(Command.pluginVote(2, by: 1))
        machine.apply(Command.pluginVote(2, by: 3, rejection: "no such file"))
        #expect(machine.state.plugins.active == 1)
        #expect(machine.state.plugins.activation == 1)
        #expect(machine.state.plugins.outcomes.last?.member == 3)
        #expect(machine.state.plugins.outcomes.last?.reason == "no such file")
        // What was on its way for the ended activation has no effect.
        machine.apply(Command.pluginVote(2, by: 2))
        machine.apply(Command.pluginConclude(2, absent: [1, 2, 3]))
        #expect(machine.state.plugins.active == 1)
    }

    @Test func onlyOneActivationIsUnderWay() {
        let machine = cluster()
        machine.apply(Command.pluginActivate(.set(1)))
        #expect(machine.apply(Command.pluginActivate(.set(2))).error == .pluginActivationUnderWay)
        #expect(machine.state.plugins.pending?.set == 1)
    }

    @Test func aRollbackReturnsStepByStep() {
        let machine = cluster()
        #expect(machine.apply(Command.pluginActivate(.previous)).error == .pluginSetNotFound)
        machine.activate(.set(1))
        machine.activate(.set(2))
        #expect(machine.state.plugins.active == 2)
        machine.activate(.previous)
        #expect(machine.state.plugins.active == 1)
        machine.activate(.previous)
        #expect(machine.state.plugins.active == 0)
        #expect(machine.apply(Command.pluginActivate(.previous)).error == .pluginSetNotFound)
        machine.activate(.set(2))
        machine.activate(.none)
        #expect(machine.state.plugins.active == 0)
        machine.activate(.previous)
        #expect(machine.state.plugins.active == 2)
    }

    @Test func withoutANumberTheLastSetIsMeant() {
        let machine = cluster()
        machine.activate(.head)
        #expect(machine.state.plugins.active == 2)
        machine.activate(.set(1))
        #expect(machine.push(Self.other).error == nil)
        machine.activate(.head)
        #expect(machine.state.plugins.active == 3)
        // A set is not the last one any more after its rollback.
        machine.activate(.previous)
        machine.activate(.head)
        #expect(machine.state.plugins.active == 1)
    }

    // MARK: Writes

    @Test func aWriteMustBeEvaluatedByThePluginsActiveAtItsLogPosition() {
        let machine = cluster()
        #expect(put(machine, under: 0) == nil)
        machine.activate(.set(1))
        #expect(put(machine, under: 0) == .pluginsChanged)
        #expect(put(machine, under: 1) == nil)
        machine.activate(.set(2))
        #expect(put(machine, under: 1) == .pluginsChanged)
        // The same set again, but another activation.
        machine.activate(.previous)
        #expect(put(machine, under: 1) == .pluginsChanged)
        #expect(put(machine, under: 3) == nil)
        #expect(machine.store.currentRevision == 4)
    }

    @Test func theCoreIsNotEvaluated() {
        let machine = cluster()
        machine.grant(7, ttl: 60)
        machine.activate(.set(1))
        #expect(machine.revoke(7, expired: true).error == nil)
        #expect(machine.apply(Command.userAdd("u", passwordHash: "h")).error == nil)
        #expect(machine.apply(Command.pluginActivate(.none)).error == nil)
    }

    @Test func theActivationStandsBetweenTagAndCaller() throws {
        let caller = Caller(user: "u", revision: 9)
        let entry = Command.encode(
            kind: .put, body: Put("k").message.withUnsafeBytes { [UInt8]($0) }, caller: caller)
        let evaluated = Command.evaluated(entry, under: 258)
        #expect(evaluated[..<12] == [1, 1, 0, 10, 2, 1, 0, 0, 0, 0, 0, 0])
        let tagged = Command.tagged(evaluated, tag: [UInt8](1...16))
        try tagged.withUnsafeBytes { bytes in
            let command = try Command.parse(bytes)
            #expect(command.activation == 258)
            #expect(try Caller(command.caller) == caller)
            #expect([UInt8](command.body) == Put("k").message)
        }
        #expect(Command.evaluated(entry, under: 0) == entry)
    }

    // MARK: Packages and sets

    @Test func aSetNeedsAllChunksOfItsPackages() {
        let machine = Machine()
        machine.apply(Command.pluginChunk([1], 0, of: 2, digest: Self.digest))
        #expect(machine.push(Self.digest).error == .pluginPackageMissing)
        machine.apply(Command.pluginChunk([2, 3], 1, of: 2, digest: Self.digest))
        #expect(machine.push(Self.digest).error == nil)
        #expect(machine.state.plugins.packages[Self.digest]?.bytes == [1, 2, 3])
    }

    @Test func aSetIsNotBuiltOnAnOldOne() {
        let machine = cluster()
        #expect(machine.push(Self.digest, base: 1).error == .pluginSetOutdated)
        #expect(machine.push(Self.digest, base: 2).error == nil)
        #expect(machine.state.plugins.head == 3)
    }

    @Test func unusedPackagesMakeRoomAndOthersStay() {
        let machine = Machine()
        func fill(_ letter: Character) -> ApplyError? {
            let digest = "sha256:" + String(repeating: letter, count: 64)
            let chunk = [UInt8](repeating: 7, count: PluginState.maxChunkBytes)
            for index in 0..<12 {
                if let error = machine.apply(Command.pluginChunk(chunk, index, of: 12, digest: digest)).error {
                    return error
                }
            }
            return nil
        }
        #expect(fill("a") == nil)
        #expect(machine.push(Self.digest).error == nil)
        #expect(fill("b") == nil)
        // There is room for two and a half. The second belongs to no set.
        #expect(fill("c") == nil)
        #expect(machine.push("sha256:" + String(repeating: "c", count: 64)).error == nil)
        #expect(machine.state.plugins.packages.keys.sorted().map { $0.suffix(1) } == ["a", "c"])
        #expect(fill("d") == .pluginsTooLarge)
    }

    @Test func oldSetsAreDeletedExceptThoseInUse() {
        let machine = cluster()
        machine.activate(.set(1))
        for _ in 0..<2 * PluginState.maxSets { machine.push(Self.other) }
        let numbers = machine.state.plugins.sortedSets.map(\.number)
        #expect(numbers.count == PluginState.maxSets)
        #expect(numbers.first == 1 && numbers.last == UInt64(2 + 2 * PluginState.maxSets))
    }

    // MARK: Storage

    @Test func aRestartAndASnapshotKeepEverything() throws {
        let machine = cluster()
        machine.activate(.set(2))
        machine.commit()
        machine.apply(Command.pluginChunk([9], 1, of: 2, digest: "sha256:" + String(repeating: "c", count: 64)))
        machine.apply(Command.pluginActivate(.set(1)))
        machine.apply(Command.pluginVote(2, by: 3))
        let hash = machine.state.stateHash()
        let restarted = try machine.restarted()
        #expect(restarted.state.stateHash() == hash)
        #expect(restarted.state.plugins.pending?.agreed == [3])
        let newcomer = Machine()
        newcomer.apply(Command.pluginChunk([1], 0, of: 1, digest: Self.digest))
        newcomer.commit()
        try newcomer.install(from: machine)
        #expect(newcomer.state.stateHash() == hash)
        #expect(put(newcomer, under: 1) == nil)
    }

    @Test func deletedPackagesLeaveNothingBehind() throws {
        let machine = cluster()
        machine.commit()
        let chunk = [UInt8](repeating: 7, count: PluginState.maxChunkBytes)
        let unused = "sha256:" + String(repeating: "c", count: 64)
        for index in 0..<31 { machine.apply(Command.pluginChunk(chunk, index, of: 31, digest: unused)) }
        machine.commit()
        let next = "sha256:" + String(repeating: "d", count: 64)
        for index in 0..<2 { machine.apply(Command.pluginChunk(chunk, index, of: 2, digest: next)) }
        machine.commit()
        #expect(try machine.restarted().state.plugins.packages.keys.sorted() == [Self.digest, Self.other, next])
    }
}

extension Machine {
    @discardableResult
    fileprivate func push(_ digest: String, base: UInt64? = nil) -> ApplyResult {
        let package = PluginPackageRecord(name: "limit", version: "1", digest: digest)
        return apply(Command.pluginSet(PluginSetRecord(bindings: "x", packages: [package], created: 5), base: base))
    }

    /// A whole activation, with the responses of all members.
    fileprivate func activate(_ target: PluginState.Target) {
        apply(Command.pluginActivate(target))
        guard let activation = state.plugins.pending else { return }
        for member in state.members { apply(Command.pluginVote(activation.id, by: member.id)) }
        apply(Command.pluginConclude(activation.id, absent: []))
    }
}
