// An archive has one set of settings: that of most voters. Each member states its own in the named record
// `archive-votes`, so that the file of a single member decides nothing. Members without an archive abstain.
//
// - A member that has the majority's settings may write and delete.
// - One that has others does neither, and is never named as the writer.
// - Without a majority, a member only continues an archive that already has its recipients. It deletes nothing.
//
// A vote lasts while its member is down. A quorum has enough votes to change the settings.

import MoonraftBase
import MoonraftStateMachine
import MoonraftWire

/// The settings of each member for the archive. Pure.
struct ArchiveVotes {
    typealias Vote = Format_ArchiveVotes.Vote

    enum Standing {
        case agreed
        /// No settings have a majority, or too many members have not voted yet.
        case undecided
        /// The member has no archive, or most have other settings.
        case excluded
    }

    static let name = "archive-votes"

    private let stored: NamedRecord
    private var votes: [Vote] = []

    /// A restored cluster has other members, or at least other files.
    init(_ stored: NamedRecord) {
        self.stored = stored
        if !stored.isRestored { votes = (try? Format_ArchiveVotes(serializedBytes: stored.value))?.votes ?? [] }
    }

    private subscript(member: MemberID) -> Vote? { votes.first { $0.member == member.rawValue } }

    /// The same with this vote in place of its member's last one.
    func counting(_ vote: Vote) -> ArchiveVotes {
        var result = self
        result.votes = votes.filter { $0.member != vote.member } + [vote]
        return result
    }

    /// The change of the record that a member should propose; nil if there is none. A cluster without backups gets no record.
    func change(for vote: Vote, members: [MemberID]) -> (current: NamedRecord, value: [UInt8])? {
        guard members.count > 1, !votes.contains(vote), vote.hasRules || !votes.isEmpty else { return nil }
        let kept = counting(vote).votes.filter { $0 == vote || members.contains(MemberID($0.member)) }
        return (stored, Format_ArchiveVotes.with { $0.votes = kept }.encoded)
    }

    func standing(of member: MemberID, voters: [MemberID]) -> Standing {
        guard let own = self[member] else { return .undecided }
        guard own.hasRules else { return .excluded }
        let electorate = voters.filter { self[$0]?.hasRules != false }
        let cast = electorate.compactMap { self[$0] }
        func majority<Value: Equatable>(_ field: (Vote) -> Value) -> Value? {
            cast.map(field).first { value in 2 * cast.count { field($0) == value } > electorate.count }
        }
        // Folders need no majority, because each member may know the same place by another path.
        if let folder = majority(\.folder), folder != own.folder { return .excluded }
        guard let rules = majority(\.rules) else { return electorate.isEmpty ? .agreed : .undecided }
        return rules == own.rules ? .agreed : .excluded
    }
}

extension ArchiveVotes.Vote {
    /// That of a member without an archive.
    init(abstaining member: MemberID) {
        self.init()
        self.member = member.rawValue
    }

    init(of member: MemberID, _ options: BackupOptions, folder: String) {
        self.init(abstaining: member)
        if !options.everyMember { self.folder = folder }
        rules = .with {
            $0.intervalSeconds = options.intervalSeconds
            $0.keep = Int64(options.keep)
            $0.retentionSeconds = options.retentionSeconds
            $0.changeIntervalMilliseconds = Int64(options.changeInterval.wholeMilliseconds)
            $0.everyMember = options.everyMember
            $0.recipients = options.recipientsHash ?? 0
        }
    }
}
