// How a node finds its place in a cluster, and the starts that it rejects.
import Foundation
import MoonraftBase
import MoonraftDNS
import MoonraftRaftCore
import MoonraftStateMachine
import MoonraftStorage
import MoonraftText
import Testing

@testable import MoonraftNode
@testable import MoonraftNodeFixture
@testable import MoonraftReplica
@testable import MoonraftTestBasics

@Suite struct NodeStartTests {
    private let directory: TemporaryDirectory

    init() throws { directory = try TemporaryDirectory() }

    private static let members = [
        Member(id: 0xA, name: "a", peerURLs: ["http://a"], clientURLs: []),
        Member(id: 0xB, name: "", peerURLs: ["http://b2", "http://b1"], clientURLs: [], isLearner: true),
    ]

    /// Member b, which was added to cluster 0xC1.
    private func joining(cluster: UInt64 = 0xC1, incarnations: IncarnationTable = IncarnationTable()) -> NodeOptions {
        var options = directory.options
        options.name = "b"
        options.joinsExisting = true
        options.ownPeerURLs = ["http://b1", "http://b2"]
        options.initialMembers = [("a", ["http://a"]), ("b", ["http://b1"])]
        options.lookup = { (cluster, Self.members, incarnations) }
        return options
    }

    private func rejection(_ options: NodeOptions) -> String {
        do {
            try ObservedNode.run(in: directory, options) { _ in }
            return ""
        } catch {
            return "\(error)"
        }
    }

    @Test(arguments: [("10.0.0.2", true), ("10.0.0.9", false)])
    func aMemberThatWasAddedByItsAddressJoinsUnderItsHostName(address: String, joins: Bool) {
        var options = joining()
        let members = [
            Member(id: 0xA, name: "a", peerURLs: ["http://10.0.0.1:2380"], clientURLs: []),
            Member(id: 0xB, name: "", peerURLs: ["http://10.0.0.2:2380"], clientURLs: []),
        ]
        options.lookup = { (0xC1, members, IncarnationTable()) }
        options.ownPeerURLs = ["http://b:2380"]
        options.initialMembers = [("a", ["http://a:2380"]), ("b", options.ownPeerURLs)]

        let addresses = ["a": "10.0.0.1", "b": address]
        options.names = NameService(addresses: { [addresses[$0] ?? $0] }, services: { _ in [] })
        let reason = rejection(options)
        #expect(joins ? reason.isEmpty : reason.contains("has no member with the peer URLs http://b:2380"), "\(reason)")
    }

    @Test func idsDependOnNoOrderButOnTheTokenAndTheTimeOfJoining() {
        let id = Identity.memberID(peerURLs: ["http://a", "http://b"], token: "7")
        #expect(Identity.memberID(peerURLs: ["http://b", "http://a"], token: "7") == id)
        #expect(Identity.memberID(peerURLs: ["http://a", "http://b"], joinedAt: 7) == id)
        #expect(Identity.memberID(peerURLs: ["http://a", "http://b"], joinedAt: 8) != id)
        // The ids in etcd's guide to a local cluster of three.
        let ids = ["12380", "22380", "32380"].map {
            Identity.memberID(peerURLs: ["http://127.0.0.1:\($0)"], token: "etcd-cluster-1")
        }
        #expect(ids == [0x8211_f1d0_f64f_3269, 0x91bc_3c39_8fb3_c146, 0xfd42_2379_fda5_0e48])
        #expect(Identity.clusterID(memberIDs: ids.reversed()) == 0xef37_ad9d_c622_a7c4)
    }

    @Test func theSettingsOfRaftComeFromTheOptions() throws {
        var options = directory.options
        options.preVote = false
        options.replica.electionTicks = 17
        options.replica.catchUpEntries = 123
        options.maxEntryBytes = 4321
        let opened = try OpenedData(options: options) { fatalError($0) }
        defer { try? opened.directory.close() }
        let raft = opened.recovered.replica.raft.configuration
        #expect(!raft.preVote && [raft.electionTicks, raft.maxRetainedEntries, raft.maxEntryBytes] == [17, 123, 4321])
    }

    @Test func anInitialMemberMustBeInTheInitialCluster() {
        var options = directory.options
        options.name = "other"
        #expect(rejection(options) == "couldn't find local name \"other\" in the initial cluster")
    }

    @Test func aJoiningMemberTakesItsIdsFromTheClusterAndAsksAgainAfterARestart() throws {
        for _ in 0..<2 {
            try ObservedNode.run(in: directory, joining()) { observed in
                let node = observed.node
                #expect(node.clusterID == 0xC1 && node.memberID == 0xB && node.members == Self.members)
                // After this response the first turn is over.
                try observed.ask { node.members($0) }
                #expect(observed.links.members.all.map(\.ids) == [[0xA, 0xB]])
            }
        }
        #expect(
            rejection(joining(cluster: 0xC2))
                == "the initial cluster is cluster c2, but \"\(directory.path)/data\" belongs to cluster c1")
    }

    enum Misconfiguration: CaseIterable {
        case nobodyToAsk, notAdded, ranBefore, tooFewMembers, tooManyMembers, otherMember
    }

    @Test(arguments: Misconfiguration.allCases) func aJoinThatDoesNotFitTheClusterIsRejected(error: Misconfiguration) {
        var options = joining()
        var expected = "but the members of cluster c1 are http://a http://b2,http://b1"
        switch error {
        case .nobodyToAsk:
            options.lookup = nil
            expected = "there is no other member to ask"
        case .notAdded:
            options.ownPeerURLs = ["http://b1"]
            expected = "cluster c1 has no member with the peer URLs http://b1; add it first"
        case .ranBefore:
            var incarnations = IncarnationTable()
            incarnations.add(0xB, 77)
            options = joining(incarnations: incarnations)
            expected = "moonctl member replace b b --peer-urls=http://b1,http://b2 --yes"
        case .tooFewMembers: options.initialMembers = [("b", ["http://a", "http://b1"])]
        case .tooManyMembers: options.initialMembers.append(("c", ["http://c"]))
        case .otherMember: options.initialMembers = [("c", ["http://c"]), ("b", ["http://b1"])]
        }
        let text = rejection(options)
        #expect(text.contains(expected), "\(text)")
    }

    @Test func aRemovedMemberDoesNotStart() throws {
        var id: MemberID = 0
        try ObservedNode.run(in: directory) { id = $0.node.memberID }
        do {
            let backend = try Backend(
                path: directory.path + "/data/member/db", configuration: directory.options.backend)
            let reader = try backend.makeReader()
            try reader.renew()
            var meta = try #require(try reader.storedMeta())
            reader.reset()
            meta.confState = ConfState(voters: [0xA]).encoded
            let changes = meta.changes + [StoredState.noMember(id), StoredState.removedMember(id, isRemoved: true)]
            try backend.update { transaction throws(BackendError) in
                for change in changes { try transaction.write(change) }
            }
        }
        #expect(
            rejection(directory.options).contains(
                "from the cluster, and cannot return with the id \(id)"))
    }

    @Test func aStartRemovesSnapshotsThatACrashLeftBehind() throws {
        try ObservedNode.run(in: directory) { _ in }
        let files = ReceivedSnapshots(directory: directory.path + "/data/member/snap")
        try directory.write("data/member/snap/0000000000000003-00000000000000ff.snapshot")
        #expect(files.exists(index: 255, term: 3) && !files.exists(index: 3, term: 255))
        try ObservedNode.run(in: directory) { _ in }
        #expect(try directory.list("data/member/snap").isEmpty)
    }

    @Test func aSnapshotThatIsNotNeededIsRemoved() throws {
        try ObservedNode.run(in: directory) { observed in
            let name = "data/member/snap/0000000000000001-0000000000000001.snapshot"
            try directory.write(name)
            let own = observed.node.memberID
            let metadata = SnapshotMetadata(index: 1, term: 1, confState: ConfState(voters: [own]))
            observed.node.snapshotArrived(
                Message(from: 9, to: own, term: 1, body: .snapshot(metadata)), file: directory.path + "/" + name)
            try waitFor { try directory.list("data/member/snap").isEmpty }
        }
    }

    // MARK: Hello messages

    private var pair: (options: NodeOptions, other: MemberID) {
        var options = directory.options
        options.initialMembers.append(("other", ["http://other"]))
        return (options, Identity.memberID(peerURLs: ["http://other"], token: options.clusterToken))
    }

    @Test func aPeerThatWasLetInIsRememberedAfterARestart() throws {
        var peerInfo = PeerInfo()
        peerInfo.incarnation = 77
        try ObservedNode.run(in: directory, pair.options) { observed in
            observed.node.receivedHello(PeerHello(peer: pair.other, peerInfo: peerInfo, handshake: 5))
            try observed.ask { observed.node.members($0) }
            let response = try #require(observed.links.responses.all.first)
            #expect(response.handshake == 5 && response.rejection == nil)
            #expect(observed.links.peerInfos.all.last?.incarnations[pair.other] == 77)
        }
        try ObservedNode.run(in: directory, pair.options) { #expect($0.node.peerInfo.incarnations[pair.other] == 77) }
    }

    @Test func aMemberThatLostItsDiskIsEvictedOnce() throws {
        try ObservedNode.run(in: directory, pair.options) { observed in
            var peerInfo = PeerInfo()
            peerInfo.incarnations.add(observed.node.memberID, observed.node.peerInfo.incarnation ^ 2)
            for _ in 0..<2 {
                observed.node.receivedHello(PeerHello(peer: pair.other, peerInfo: peerInfo, handshake: 5))
            }
            try observed.ask { observed.node.members($0) }
            #expect(observed.links.responses.all.map(\.rejection?.reason) == [.otherDirectory, .otherDirectory])
            #expect(observed.evictions.all.map { $0.contains("knows another data directory") } == [true])
        }
    }

    @Test func aStopRejectsWhatStillWaits() throws {
        var options = pair.options
        options.replica.tickInterval = .seconds(600)
        let write = NotingWaiter<AppliedProposal>()
        let read = NotingWaiter<Term>()
        try ObservedNode.run(in: directory, options) { observed in
            #expect(observed.node.propose(Command.leaseRevoke(id: 7), waiter: write))
            #expect(observed.node.confirmRead(read))
            try observed.ask { observed.node.members($0) }
            let pending = observed.node.status.statistics.pendingProposals.load(ordering: .relaxed)
            #expect(pending == 2 && write.responses.all.isEmpty && read.responses.all.isEmpty)
            #expect(!observed.node.waitUntilPublished(seconds: 600, unless: { true }))
        }
        #expect(write.responses.all.map { $0.map(\.index) } == [.failure(.stopped)])
        #expect(read.responses.all == [.failure(.stopped)])
    }
}
