// Property: a proposer that has lost a conflict gets its turn before younger writes, and holds up nobody for long.

import MoonraftBase
import MoonraftKVCodec
import MoonraftStateMachine
import Testing

@testable import MoonraftNode

@Suite struct ReservationTableTests {
    private var table = ReservationTable()
    private let key = [KeyInterval([1])]

    private mutating func note(_ proposer: UInt64, isLost: Bool = true, at index: UInt64, milliseconds: UInt64 = 10) {
        let contention = Contention(
            proposer: proposer, isLost: isLost, ranges: key, reservationMilliseconds: milliseconds)
        _ = table.note(contention, index: index, now: .distantPast)
    }

    @Test mutating func losersTakeTurnsInTheOrderOfTheLog() {
        note(2, at: 10)
        note(3, at: 11)
        #expect(table.blockedUntil(key, by: 2, seniority: 10, now: .distantPast) == nil)
        #expect(table.blockedUntil(key, by: 3, seniority: 11, now: .distantPast) == .distantPast + .milliseconds(10))
        #expect(table.blockedUntil(key, by: 1, seniority: 12, now: .distantPast) == .distantPast + .milliseconds(20))
        #expect(table.blockedUntil([KeyInterval([2])], by: 1, seniority: 12, now: .distantPast) == nil)
        note(2, isLost: false, at: 12)
        #expect(table.blockedUntil(key, by: 3, seniority: 11, now: .distantPast) == nil)
        #expect(table.blockedUntil(key, by: 2, seniority: 13, now: .distantPast) != nil)
    }

    @Test mutating func aReservationExpiresWhateverItsEntrySays() {
        note(2, at: 10, milliseconds: .max)
        #expect(
            table.blockedUntil(
                key, by: 1, seniority: 11, now: .distantPast + ReservationTable.maxDuration) == nil)
    }
}
