// Says who is right when the members' hashes differ.
//
// A snapshot copies the errors of its sender, so two members that agree may be one witness. Each database therefore names
// its origin, and a snapshot carries that name along. Only different origins count. A member becomes its own origin again
// once all voters have had the same history, because every later error is then its own.

import MoonraftBase
import MoonraftRaftCore

/// The conclusion from the reports of one round.
enum HashVerdict: Equatable {
    /// The reports so far are equal, or too few.
    case open
    /// These members differ from a majority of independent copies.
    case outvoted([MemberID])
    /// Voters differ, and the voters that can report do not show which of them is right.
    case unclear

    typealias Reports = [(member: MemberID, report: HashReport)]

    /// - Parameter expected: the members that are able to report.
    init(_ reports: Reports, voters: [MemberID], expected: [MemberID]) {
        guard reports.contains(where: { $0.report.hash != reports[0].report.hash }) else {
            self = .open
            return
        }
        let hashes = reports.filter { voters.contains($0.member) }.map(\.report.hash)
        let doVotersDiffer = hashes.contains { $0 != hashes[0] }
        let hashOfAllVoters = hashes.count == voters.count && !doVotersDiffer ? hashes.first : nil
        if let right = hashOfAllVoters ?? Self.hashOfIndependentMajority(reports, voters: voters) {
            self = .outvoted(reports.filter { $0.report.hash != right }.map(\.member))
        } else {
            let isComplete = voters.filter(expected.contains).allSatisfy(reports.map(\.member).contains)
            self = doVotersDiffer && isComplete ? .unclear : .open
        }
    }

    static func hashOfIndependentMajority(_ reports: Reports, voters: [MemberID]) -> UInt64? {
        let votes = reports.filter { voters.contains($0.member) }.map(\.report)
        return votes.map(\.hash).first { hash in
            Set(votes.filter { $0.hash == hash }.map(\.origin)).count > voters.count / 2
        }
    }
}
