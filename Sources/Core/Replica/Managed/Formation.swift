// Decides how a process without data gets into a cluster with managed membership.
//
// The host works in rounds. It sends a join request to every target, and passes the responses in. Only the first member
// of the list ever founds a cluster, and only after all others have said that they are empty. A member that does not
// respond may be the one that has the data, so no timeout replaces its response.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

/// The state of a process that waits to become a member.
package struct Formation: Sendable {
    /// What a peer URL has responded.
    package enum Response: Equatable, Sendable {
        case failed(String)
        /// A process without data, with the id of its requests.
        case empty(id: MemberID, wanted: WantedMembers.Summary)
        /// A process that was removed from its cluster, and still has its data.
        case removed
        case member(clusterID: UInt64, members: [Member], hasLeader: Bool, wanted: WantedMembers.Summary)
    }

    package enum Decision: Equatable, Sendable {
        /// Start a cluster with this process as its only member.
        case found
        /// The leader has added this process as a learner. `members` includes it.
        case join(clusterID: UInt64, members: [Member])
        case wait(WaitReason)
    }

    /// Why a process waits.
    package enum WaitReason: Equatable, Sendable {
        case unwanted(size: Int)
        /// Members that may have data, each with its error.
        case noResponse([String])
        case differentConfiguration(of: String)
        case founding(by: String)
        /// A cluster has existed, and none of its members responds.
        case clusterIsDown([String])
        case noLeader
        /// The members that responded want fewer members, or do not manage their membership.
        case notWantedYet(size: Int)
        case admission
        /// The data directory holds a removed member of another cluster than this one.
        case otherCluster(UInt64)
    }

    /// The leader may add an id and remove it again before the process hears of it. That id can never return.
    package static let roundsPerID = 64

    /// Stands for the cluster of a data directory that is too damaged to name it.
    package static let unknownCluster = UInt64.max

    package var wanted: WantedMembers
    package private(set) var request: JoinRequest
    /// The cluster of the data that this process can no longer use; nil if its data directory is empty.
    private let formerCluster: UInt64?
    /// False for good once anything shows that the cluster has existed.
    private var mayFound: Bool
    /// The peer URLs of the members that were last reported. The leader may be none of the wanted ones.
    private var reported: [String] = []
    /// The ids of the others, if all were empty in the last round.
    private var emptyPeers: [MemberID]?
    private var rounds = 0

    package init(_ request: JoinRequest, wanted: WantedMembers, formerCluster: UInt64?) {
        self.request = request
        self.wanted = wanted
        self.formerCluster = formerCluster
        mayFound = formerCluster == nil
    }

    /// The configuration says that the cluster exists.
    package mutating func forbidFounding() { mayFound = false }

    private var position: Int? { wanted.entries.firstIndex { $0.peerURLs == request.peerURLs } }

    private var others: [WantedMembers.Entry] { wanted.entries.filter { $0.peerURLs != request.peerURLs } }

    /// The peer URLs to ask in the next round.
    package var targets: [String] {
        guard let position else { return [] }
        let urls = (others + (position == 0 ? wanted.spares : [])).flatMap(\.peerURLs) + reported
        return Set(urls).subtracting(request.peerURLs).sorted()
    }

    /// Ends a round.
    ///
    /// - Parameters:
    ///   - responses: by peer URL.
    ///   - newID: makes a random id for later requests.
    package mutating func decide(_ responses: [String: Response], newID: () -> MemberID) -> Decision {
        guard let position else { return .wait(.unwanted(size: wanted.size)) }
        let earlier = emptyPeers.take()
        let decision = joining(responses, at: position) ?? founding(responses, at: position, after: earlier)
        rounds += 1
        if case .wait = decision, rounds.isMultiple(of: Self.roundsPerID) { request.id = newID() }
        return decision
    }

    /// Nil if no member of a cluster has responded.
    private mutating func joining(_ responses: [String: Response], at position: Int) -> Decision? {
        let listed = Set(others.flatMap(\.peerURLs) + reported)
        var reasons: [WaitReason] = []
        var known: Set<String> = []
        for (url, response) in responses.sorted(by: { $0.key < $1.key }) {
            if response == .removed { mayFound = false }
            guard case .member(let clusterID, let members, let hasLeader, let theirs) = response else { continue }
            if members.contains(where: { $0.id == request.id }) { return .join(clusterID: clusterID, members: members) }
            let urls = members.flatMap(\.peerURLs)
            // The address of a spare may belong to an unrelated cluster.
            guard listed.contains(url) || urls.contains(where: request.peerURLs.contains) else { continue }
            known.formUnion(urls)
            if let formerCluster, formerCluster != clusterID, formerCluster != Self.unknownCluster {
                reasons.append(.otherCluster(clusterID))
            } else if hasLeader {
                reasons.append(theirs.size > position ? .admission : .notWantedYet(size: theirs.size))
            } else {
                reasons.append(.noLeader)
            }
        }
        guard let first = reasons.first else { return nil }
        mayFound = false
        reported = Array(known.sorted().prefix(IncarnationTable.maxEntries))
        return .wait(
            reasons.first { $0 != .noLeader && $0 != .admission } ?? reasons.first { $0 == .admission } ?? first)
    }

    /// The responses of a round arrive at different times. Two equal rounds prove that all were empty at one moment.
    private mutating func founding(
        _ responses: [String: Response], at position: Int, after earlier: [MemberID]?
    ) -> Decision {
        var ids: [MemberID] = []
        var silent: [String] = []
        var differing: String?
        for other in others {
            let given = other.peerURLs.compactMap { responses[$0] }
            switch given.first(where: { if case .failed = $0 { false } else { true } }) ?? given.first {
            case .empty(let id, let theirs):
                // A member with another list may consider itself the first one.
                if theirs != wanted.summary { differing = other.name }
                ids.append(id)
            case .failed(let error): silent.append("\(other.name) (\(error))")
            case .removed: silent.append("\(other.name) (removed)")
            case .member, nil: silent.append(other.name)
            }
        }
        guard mayFound else { return .wait(.clusterIsDown(silent)) }
        if let differing { return .wait(.differentConfiguration(of: differing)) }
        guard silent.isEmpty else { return .wait(.noResponse(silent)) }
        emptyPeers = ids
        return position == 0 && ids == earlier ? .found : .wait(.founding(by: wanted.entries[0].name))
    }
}

extension Formation.WaitReason: CustomStringConvertible {
    /// The reason, and what the operator can do.
    package var description: String {
        let advice = "see \"When the quorum is lost\" in docs/operating/cluster.md"
        return switch self {
        case .unwanted(let size): "this member is not among the first \(size); it joins when cluster.size includes it"
        case .noResponse(let members):
            "a new cluster begins only when all members have said that they are empty. Start or connect "
                + members.joined(separator: ", ")
        case .differentConfiguration(let name):
            "\(name) wants other members than this one; give all members the same configuration"
        case .founding(let name): "all members are empty, so \(name) founds the cluster"
        case .clusterIsDown(let members):
            "the cluster has existed before, and none of its members responds. Start or connect those that have data"
                + (members.isEmpty ? "" : ": ") + members.joined(separator: ", ") + "; \(advice)"
        case .noLeader:
            "the cluster has no leader, so it cannot add this member. Start the members that have data. If a majority "
                + "of them is lost, set cluster.force-new-cluster-on to the name of a survivor and restart it; \(advice)"
        case .notWantedYet(let size): "members of the cluster have cluster.size = \(size), which leaves this one out"
        case .admission: "the leader adds one member at a time, and replaces a member only while that one is silent"
        case .otherCluster(let id):
            "the data directory holds a removed member of another cluster than \(id.hexadecimal); empty it"
        }
    }
}
