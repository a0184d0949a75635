import MoonraftAdminWire
import MoonraftMetrics
import Testing

@testable import MoonraftDoctor

@Suite struct DifferencesTests {
    private var trio = Trio()

    private mutating func give(_ members: Int..., digests: [String: String]) {
        for member in members { trio[member].fingerprints["The file"] = .with { $0.digests = digests } }
    }

    @Test mutating func aDifferenceNamesItsAspectAndItsMembersButNoDigest() {
        give(1, 2, digests: ["roles": "a", "passwords": "b"])
        #expect(trio.texts == ["The file differs: none on m3; present on m1 and m2."])
        give(3, digests: ["roles": "a", "passwords": "c"])
        #expect(trio.texts == ["The file (passwords) differs: variant 1 on m1 and m2; variant 2 on m3."])
        #expect(trio.diagnosis.members.flatMap(\.fingerprints).isEmpty)
    }

    @Test mutating func whatAnotherReleaseDoesNotKnowIsNoDifference() {
        give(1, digests: ["roles": "a", "new": "b"])
        give(2, digests: ["roles": "a"])
        trio[3].fingerprints = [:]
        #expect(trio.checks == [])
    }

    @Test(arguments: [(1.0, [String]()), (-1.0, []), (1.1, ["1 s ahead"]), (-600.0, ["10 min behind"])])
    mutating func onlyTheClockThatDiffersFromTheOthersIsBlamed(offset: Double, expected: [String]) {
        for other in [1, 2] {
            trio[other, to: 3].clockOffsetSeconds = offset
            trio[3, to: other].clockOffsetSeconds = -offset
        }
        #expect(trio.texts == expected.map { "The clock of m3 is \($0)." })
    }

    @Test(.needs(check: "backups-fail")) mutating func aWrongClockDoesNotMakeTheBackupsOld() {
        for member in 1...3 { trio[member].figures.time = member == 3 ? 9000 : 1000 }
        trio[1].gauges = [maxBackupAge: 62, restorableTime: 999]
        #expect(trio.checks == [])
    }
}
