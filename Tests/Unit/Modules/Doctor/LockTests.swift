import FoundationEssentials
import MoonraftAdminWire
import Testing

@testable import MoonraftDoctor

@Suite struct LockTests {
    private func findings(afterWaitOf seconds: Int64) -> [Moonraftpb_Finding] {
        var lock = Moonraftpb_Holding()
        lock.key = Data("nightly".utf8)
        lock.user = "batch"
        lock.lease = 0xab
        lock.ageSeconds = 3600
        lock.waiting = 6
        lock.waiters = [.with { $0.ageSeconds = seconds }]
        var record = Patient().record
        record.contendedLocks = [lock]
        return record.findings.filter { $0.check == "lock-held" }
    }

    @Test func aLongWaitNamesTheLockAndItsHolder() throws {
        let finding = try #require(findings(afterWaitOf: 20).first)
        #expect(finding.text.hasPrefix("The user batch holds a lock with the lease ab, and 6 clients wait."))
        #expect(finding.key == Data("nightly".utf8))
    }

    @Test func aShortWaitIsNormalHoweverOldTheLockIs() { #expect(findings(afterWaitOf: 19).isEmpty) }
}
