// The limits of the cluster's plugins on both sides of their values, and all that an activation reports and stores.
import MoonraftBase
import MoonraftKVCodec
import Testing

@testable import MoonraftStateMachine

@Suite struct PluginStateBoundTests {
    private let machine = Machine()
    private var plugins: PluginState { machine.state.plugins }

    init() {
        machine.found([1, 2].map { Member(id: $0, name: "", peerURLs: ["http://m\($0)"], clientURLs: []) })
        upload(0)
    }

    private func digest(_ number: Int) -> String {
        "sha256:" + String(repeating: "f", count: 60) + "\(1000 + number)"
    }

    @discardableResult
    private func upload(_ number: Int, _ data: [UInt8] = [1], _ index: Int = 0, of count: Int = 1) -> ApplyError? {
        machine.apply(Command.pluginChunk(data, index, of: count, digest: digest(number))).error
    }

    @discardableResult
    private func push(names: [String] = ["p"], bindings: String = "") -> ApplyResult {
        let packages = names.map { PluginPackageRecord(name: $0, version: "1", digest: digest(0)) }
        let set = PluginSetRecord(bindings: bindings, packages: packages, created: 5)
        return machine.apply(Command.pluginSet(set, base: nil))
    }

    private func activate(_ target: PluginState.Target) {
        machine.apply(Command.pluginActivate(target))
        machine.apply(Command.pluginConclude(plugins.pending?.id ?? 0, absent: [1, 2]))
    }

    @Test func aChunkMustFitItsLimits() {
        let largest = [UInt8](repeating: 1, count: 1 << 20)
        let taken = [upload(1, largest), upload(2, [1], 63, of: 64)]
        #expect(taken == [nil, nil])
        let rejected = [
            upload(3, largest + [1]), upload(3, []), upload(3, [1], 0, of: 65), upload(3, [1], 0, of: 0),
            upload(3, [1], 2, of: 2),
        ]
        #expect(rejected.allSatisfy { $0 == .malformed })
    }

    @Test func aDigestHasSixtyFourSmallHexadecimalDigits() {
        let most = String(repeating: "0", count: 63)
        func isTaken(_ digest: String) -> Bool {
            machine.apply(Command.pluginChunk([1], 0, of: 1, digest: digest)).error == nil
        }
        let ends = ["", "00", "/", "0", "9", ":", "`", "a", "f", "g", "A"]
        #expect(ends.filter { isTaken("sha256:" + most + $0) } == ["0", "9", "a", "f"])
        #expect(!isTaken("sha512:0" + most) && !isTaken("sha256:/" + most))
    }

    @Test func aChunkStaysAsItIsUnlessThePackageIsCutAnew() throws {
        upload(0, [2])
        #expect(plugins.packages[digest(0)]?.bytes == [1])
        machine.commit()
        upload(0, [4], 1, of: 2)
        #expect(plugins.packages[digest(0)]?.bytes == nil)
        machine.commit()
        upload(0, [3], 0, of: 2)
        #expect(try machine.restarted().state.plugins.packages[digest(0)]?.bytes == [3, 4])
    }

    @Test func theOldestUnusedPackageMakesRoomWhenThereAreTooMany() throws {
        push()
        for number in (1...127).reversed() { upload(number) }
        #expect(plugins.packages.count == 128)
        let restarted = try machine.restarted()
        restarted.apply(Command.pluginChunk([1], 0, of: 1, digest: digest(128)))
        let packages = restarted.state.plugins.packages
        #expect((0...128).filter { packages[digest($0)] == nil } == [127])
    }

    @Test func allPackagesMayHaveExactlyThirtyTwoMebibytes() {
        push()
        let chunk = [UInt8](repeating: 1, count: 1 << 20)
        for index in 0..<31 { upload(1, chunk, index, of: 33) }
        #expect(upload(1, Array(chunk.dropLast()), 31, of: 33) == nil)
        #expect(upload(1, [1], 32, of: 33) == .pluginsTooLarge)
    }

    @Test func aChunkNeedsSpace() {
        machine.alarm(.activate, .noSpace)
        #expect(upload(1) == .noSpace)
    }

    @Test func aSetMustFitItsLimitsAndGetsItsNumber() {
        let names = (0..<64).map { "p\($0)" }
        let longest = String(repeating: "x", count: 256 << 10)
        let rejected = [
            push(names: []), push(names: names + ["q"]), push(names: ["p", "p"]), push(bindings: longest + "x"),
        ]
        #expect(rejected.allSatisfy { $0.error == .malformed })
        let taken = [push(names: names), push(bindings: longest)]
        #expect(taken.map(\.body) == [[0x10, 1], [0x10, 2]] && taken.allSatisfy { $0.effect == .pluginsStored })
    }

    @Test func onlyASetThatExistsIsActivatedAndOnlyOnce() {
        #expect(machine.apply(Command.pluginActivate(.head)).error == .pluginSetNotFound)
        // Revision 1 means that there is nothing to wait for.
        #expect(machine.apply(Command.pluginActivate(.none)).body == [0x12, 2, 0x38, 1])
        push()
        #expect(machine.apply(Command.pluginActivate(.set(2))).error == .pluginSetNotFound)
        machine.put("a", "1")
        activate(.set(1))
        machine.put("a", "2")
        let again = machine.apply(Command.pluginActivate(.set(1)))
        #expect(again.body == [0x12, 6, 0x08, 1, 0x10, 1, 0x38, 2] && again.effect == .pluginsStored)
        #expect(plugins.pending == nil)
    }

    @Test func anActivationCountsEachMemberOnceAndOnlyItsOwnVotes() {
        for _ in 0..<2 { push() }
        var expected = PluginActivation(id: 1, set: 2)
        #expect(machine.apply(Command.pluginActivate(.head)).effect == .pluginsProposed(expected))
        machine.apply(Command.pluginVote(7, by: 5, rejection: "late"))
        machine.apply(Command.pluginConclude(7, absent: [1, 2]))
        for member in [2, 1, 2] as [UInt64] { machine.apply(Command.pluginVote(1, by: MemberID(member))) }
        machine.put("a", "1")
        expected.agreed = [1, 2]
        expected.revision = 2
        #expect(machine.apply(Command.pluginConclude(1, absent: [])).effect == .pluginsDecided(expected))
        activate(.none)
        #expect(plugins.head == 2 && plugins.active == 0 && plugins.history == [0, 2])
    }

    @Test(arguments: [false, true]) func aRejectionNamesItsMemberAndIsShortened(byLeader: Bool) throws {
        push()
        machine.apply(Command.pluginActivate(.head))
        let reason = String(repeating: "x", count: 4096)
        let entry =
            byLeader
            ? Command.pluginConclude(1, absent: [1, 2], member: 2, rejection: reason + "y")
            : Command.pluginVote(1, by: 2, rejection: reason + "y")
        var expected = PluginActivation(id: 1, set: 1)
        expected.member = 2
        expected.reason = reason
        #expect(machine.apply(entry).effect == .pluginsDecided(expected))
        let restarted = try machine.restarted().state.plugins
        #expect(restarted.outcomes == [expected] && restarted.active == 0 && restarted.pending == nil)
    }

    @Test func eightStepsBackAreKeptWithTheirSets() throws {
        for _ in 0..<10 {
            push()
            activate(.head)
        }
        push()
        machine.apply(Command.pluginActivate(.head))
        machine.commit()
        for _ in 0..<29 { push() }
        let restarted = try machine.restarted().state.plugins
        #expect(Array(restarted.history) == Array(2...9) && restarted.outcomes.map(\.id) == Array(3...10))
        let kept: [UInt64] = Array(2...11) + Array(31...40)
        #expect(restarted.sortedSets.map(\.number) == kept)
    }

    @Test func aRollbackAndTheNextNumbersSurviveARestart() throws {
        for _ in 0..<3 { push(bindings: "b") }
        activate(.set(2))
        machine.apply(Command.pluginActivate(.previous))
        let restarted = try machine.restarted()
        #expect(restarted.state.plugins.pending == PluginActivation(id: 2, set: 0, isRollback: true))
        var set = PluginSetRecord(
            bindings: "b", packages: [PluginPackageRecord(name: "p", version: "1", digest: digest(0))], created: 5)
        set.number = 3
        #expect(restarted.state.plugins.sets[3] == set)
        restarted.apply(Command.pluginConclude(2, absent: [1, 2]))
        restarted.apply(Command.pluginSet(set, base: 2))
        restarted.apply(Command.pluginActivate(.head))
        #expect(restarted.state.plugins.pending == PluginActivation(id: 3, set: 4))
        #expect(restarted.state.plugins.history.isEmpty)
    }

    @Test func requestsAboutKeysAndLeasesMustBeEvaluatedByTheActivePlugins() {
        push()
        activate(.head)
        let rejected = Command.Kind.allCases.filter {
            machine.apply(Command.encode(kind: $0, body: [UInt8]())).error == .pluginsChanged
        }
        #expect(rejected == [.put, .deleteRange, .txn, .compact, .leaseGrant, .leaseRevoke])
    }
}
