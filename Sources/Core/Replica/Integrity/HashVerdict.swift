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
    /// All voters have reported, and nobody can tell which of them is right.
    case unclear

    init(_ reports: [(member: MemberID, report: HashReport)], voters: [MemberID]) {
        guard reports.contains(where: { $0.report.hash != reports[0].report.hash }) else {
            self = .open
            return
        }
        let votes = reports.filter { voters.contains($0.member) }.map(\.report)
        let right = votes.first { candidate in
            let equal = votes.filter { $0.hash == candidate.hash }
            return equal.count == voters.count || Set(equal.map(\.origin)).count > voters.count / 2
        }
        if let right {
            self = .outvoted(reports.filter { $0.report.hash != right.hash }.map(\.member))
        } else {
            self = votes.count == voters.count ? .unclear : .open
        }
    }
}
