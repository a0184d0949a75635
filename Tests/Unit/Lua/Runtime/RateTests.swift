// Property: a rate holds for the cluster, wherever its events arrive, and what members tell each other stays bounded.
// Method: members without a network, whose lines the test passes on, on one clock.

import MoonraftBase
import Synchronization
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime

@Suite struct RateTests {
    private let time = Time()

    private final class Time: Sendable {
        private let seconds = Mutex(1_700_000_000.0)
        var clock: PluginClock {
            PluginClock(now: { self.seconds.withLock { $0 } }, monotonic: { self.seconds.withLock { $0 } })
        }
        func advance() { seconds.withLock { $0 += 1 } }
    }

    private final class Lines: Sendable {
        private let lines = Mutex([String]())
        func set(_ new: [String]) { lines.withLock { $0 = new } }
        var all: [String] { lines.withLock { $0 } }
    }

    private func members(_ count: Int) -> [PluginRates] {
        (0..<count).map { _ in
            let rates = PluginRates()
            rates.setMembers(Array(repeating: 1, count: count))
            return rates
        }
    }

    /// One second in which each member gets so many events. Returns how many it let pass.
    private func second(_ members: [PluginRates], _ events: [Int], limit: Int64 = 100) -> [Int] {
        let passed = zip(members, events).map { member, events in
            (0..<events).count { _ in member.take([7], limit: limit, time.clock) }
        }
        time.advance()
        for (id, member) in members.enumerated() {
            let lines = Lines()
            member.send { lines.set($0) }
            member.share(time.clock)
            for (other, receiver) in members.enumerated() where other != id {
                receiver.received(lines.all, from: MemberID(UInt64(id)), time.clock)
            }
        }
        return passed
    }

    @Test func aClientMayUseTheWholeLimitAtOneMember() {
        let members = members(3)
        for _ in 0..<5 { #expect(second(members, [500, 0, 0]) == [100, 0, 0]) }
    }

    @Test func membersThatAreAllBusyShareTheLimit() {
        let members = members(3)
        // Nobody knows of the others in the first second.
        #expect(second(members, [500, 500, 500]) == [100, 100, 100])
        for _ in 0..<5 {
            #expect(second(members, [500, 500, 500]).allSatisfy { (33...34).contains($0) })
        }
    }

    @Test func aMemberAllowsWhatOthersLeave() {
        let members = members(2)
        _ = second(members, [20, 500])
        for _ in 0..<3 { #expect(second(members, [20, 500]) == [20, 80]) }
        _ = second(members, [0, 500])
        #expect(second(members, [0, 500]) == [0, 100])
    }

    @Test func aSilentMemberCountsAsIdleAfterAWhile() {
        let members = members(2)
        _ = second(members, [500, 500])
        var passed = 0
        for _ in 0..<4 {
            passed = (0..<500).count { _ in members[0].take([7], limit: 100, time.clock) }
            time.advance()
        }
        #expect(passed == 100)
    }

    @Test func eachBindingCountsForItself() throws {
        let fixture = try PluginFixture()
        try fixture.package(
            "p", manifest: "hooks = [\"admit_validate\"]\ncapabilities = [\"store\"]\n",
            lua: "return { admit_validate = function() return limit.take('writes', 2) end }")
        let twice = "[[plugin]]\nname = \"p\"\n[[plugin]]\nname = \"p\"\nid = \"other\"\norder = 5\n"
        let loop = HookChain(try fixture.load(twice))
        #expect((0..<3).map { _ in loop.validate(put("/a"), alice).isAllowed } == [true, true, false])
    }

    @Test func keysAndLinesAreBounded() {
        let rates = PluginRates()
        let lines = Lines()
        rates.setMembers(Array(repeating: 1, count: 2))
        rates.send { lines.set($0) }
        for key in 0..<PluginRates.maxKeys {
            #expect(rates.take([UInt8(key & 255), UInt8(key >> 8)], limit: 1, time.clock))
        }
        // All further keys count as one.
        #expect(rates.take([1, 2, 3], limit: 1, time.clock) && !rates.take([3, 2, 1], limit: 1, time.clock))
        rates.share(time.clock)
        #expect(lines.all.isEmpty)
        time.advance()
        rates.share(time.clock)
        #expect(lines.all.count == PluginRates.maxReported)
    }

    @Test(arguments: ["", "x", "1", "1 zz", "1 abc", "-5 ab", "1 ab cd", "99999999999999999999 ab"])
    func malformedLinesMeanNothing(_ line: String) {
        let rates = PluginRates()
        rates.received([line], from: 1, time.clock)
        #expect(rates.take([0xAB], limit: 1, time.clock))
    }
}
