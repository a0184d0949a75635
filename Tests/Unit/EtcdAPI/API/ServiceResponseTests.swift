// Whole responses of the services for leases, members, maintenance and shared plugins.

import Foundation
import MoonraftAdminWire
import MoonraftBase
import MoonraftRPC
import MoonraftWire
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture

@Suite struct ServiceResponseTests {
    @Test func aLeaseLastsAtLeastTheShortestTTL() throws {
        try withNode(options: { $0.minimumLeaseTTLSeconds = 500 }) { served throws in
            for (asked, granted) in [(Int64(-1), Int64(500)), (499, 500), (501, 501)] {
                let grant = Etcdserverpb_LeaseGrantRequest.with { $0.ttl = asked }
                let response: Etcdserverpb_LeaseGrantResponse = try served.ask(.leaseGrant, grant.encoded)
                #expect(response.ttl == granted && response.id > 0)
            }
        }
    }

    @Test func aLeaseReportsItsTimesAndOnRequestItsKeys() throws {
        try withNode { served in
            #expect(served.grantLease(7) == .ok && served.grantLease(8) == .ok)
            for key in ["a", "b"] { #expect(served.call(.put, Encoded.put(key, lease: 7)) == .ok) }
            func ask(_ id: Int64, keys: Bool) throws -> Etcdserverpb_LeaseTimeToLiveResponse {
                let request = Etcdserverpb_LeaseTimeToLiveRequest.with {
                    $0.id = id
                    $0.keys = keys
                }
                return try served.ask(.leaseTimeToLive, request.encoded)
            }
            let lease = try ask(7, keys: true)
            #expect(lease.header == served.header(3) && lease.id == 7 && lease.grantedTtl == 600)
            #expect((500...600).contains(lease.ttl) && lease.keys.map(\.asText).sorted() == ["a", "b"])
            #expect(try ask(7, keys: false).keys.isEmpty)
            #expect(
                try ask(9, keys: true)
                    == .with {
                        $0.header = served.header(3)
                        $0.id = 9
                        $0.ttl = -1
                    })
            let all: Etcdserverpb_LeaseLeasesResponse = try served.ask(.leaseLeases)
            #expect(all.header == served.header(3) && all.leases.map(\.id).sorted() == [7, 8])

            let renewals = try served.open(.leaseKeepAlive, Encoded.id(7))
            renewals.send(Encoded.id(9))
            for (id, ttl) in [(Int64(7), Int64(600)), (9, 0)] {
                let renewed: Etcdserverpb_LeaseKeepAliveResponse = try renewals.take()
                #expect(
                    renewed
                        == .with {
                            $0.header = served.header(3)
                            $0.id = id
                            $0.ttl = ttl
                        })
            }
            #expect(served.isWaiting(renewals))
            renewals.closeSend()
            #expect(try renewals.end().status == .ok)
        }
    }

    @Test func responsesAboutMembersListThemAllAndHaveNoRevision() throws {
        try withNode { served in
            let add = Etcdserverpb_MemberAddRequest.with { ($0.peerUrls, $0.isLearner) = (["http://b:1"], true) }
            let added: Etcdserverpb_MemberAddResponse = try served.ask(.memberAdd, add.encoded)
            let id = added.member.id
            #expect(added.member == .with { ($0.id, $0.peerUrls, $0.isLearner) = (id, ["http://b:1"], true) })
            let list: Etcdserverpb_MemberListResponse = try served.ask(.memberList)
            let own = try #require(list.members.first { $0.id == served.node.memberID.rawValue })
            #expect(own.name == "default" && own.peerUrls == ["http://localhost:2380"] && !own.isLearner)
            #expect(Set(list.members) == [own, added.member] && added.members == list.members)
            let update = Etcdserverpb_MemberUpdateRequest.with { ($0.id, $0.peerUrls) = (id, ["http://c:1"]) }
            let updated: Etcdserverpb_MemberUpdateResponse = try served.ask(.memberUpdate, update.encoded)
            #expect(served.call(.memberPromote, Encoded.id(Int64(bitPattern: id))).code == .failedPrecondition)
            let removed: Etcdserverpb_MemberRemoveResponse = try served.ask(
                .memberRemove, Encoded.id(Int64(bitPattern: id)))
            #expect(removed.members == [own])
            #expect(Set([added.header, list.header, updated.header, removed.header]) == [served.header(0)])
        }
    }

    @Test func aMemberHasOneToSixteenURLsOfLimitedLength() throws {
        try withStillNode { still throws in
            // No member has the id 0, which is only noticed after the URLs have passed.
            func arePassed(_ urls: [String]) throws -> Bool {
                let update = Etcdserverpb_MemberUpdateRequest.with { $0.peerUrls = urls }
                let status = try still.outcome(.memberUpdate, update.encoded)
                if status == RPCStatus(.notFound, "etcdserver: member not found") { return true }
                #expect(status == RPCStatus(.invalidArgument, "etcdserver: given member URLs are invalid"))
                return false
            }
            func urls(_ count: Int) -> [String] { (0..<count).map { "http://a:\($0 + 1)" } }
            #expect(try [0, 1, 16, 17].map { try arePassed(urls($0)) } == [false, true, true, false])
            #expect(try !arePassed(["http://a:1", "a"]))
            #expect(try !arePassed(["http://" + String(repeating: "a", count: 1016) + ":1"]))
            #expect(try still.outcome(.memberAdd).code == .invalidArgument)
            #expect(try still.outcome(.memberRemove).code == .notFound)
        }
    }

    @Test func theStatusDescribesTheMemberAndItsAlarms() throws {
        try withNode(options: { $0.quotaBytes = 1 << 29 }) { served in
            for _ in 0..<5 { #expect(served.write("k") == .ok) }
            var status: Etcdserverpb_StatusResponse = try served.ask(.status)
            #expect(status.header == served.header(6) && status.raftTerm == status.header.raftTerm)
            #expect(status.version == "3.7.1" && status.storageVersion == "3.7.0" && status.hasDowngradeInfo)
            #expect(status.leader == served.node.memberID.rawValue && !status.isLearner && status.errors.isEmpty)
            #expect(status.dbSizeQuota == 1 << 29 && status.raftIndex > 5 && status.raftAppliedIndex > 5)
            #expect(served.call(.alarm, Encoded.alarm(.activate, .nospace, of: MemberID(status.leader))) == .ok)
            status = try served.ask(.status)
            #expect(status.errors == ["memberID:\(status.leader) alarm:NOSPACE "])
            // An alarm names the member that it is about, which need not be the one that responds.
            #expect(served.call(.alarm, Encoded.alarm(.activate, .nospace, of: 7)) == .ok)
            status = try served.ask(.status)
            #expect(status.errors.count == 2 && status.errors.contains("memberID:7 alarm:NOSPACE "))
        }
    }

    @Test func theHashOfTheDatabaseChangesWithItsDataAndNotWithTheLog() throws {
        try withNode { served in
            func hash() throws -> UInt32 { (try served.ask(.hash) as Etcdserverpb_HashResponse).hash }
            #expect(served.write("k") == .ok)
            // A new member may still be writing down the version of its cluster.
            let isStable = try (0..<5).contains { _ in
                let before = try hash()
                #expect(served.delete("absent") == .ok)
                return try hash() == before
            }
            #expect(isStable)
            let first = try hash()
            #expect(served.write("k") == .ok)
            #expect(try hash() != first)
            let future = Etcdserverpb_HashKVRequest.with { $0.revision = 9 }
            #expect(served.call(.hashKV, future.encoded).code == .outOfRange)
        }
    }

    @Test func leadershipMovesOnlyToAVoterAndItsResponseHasNoHeader() throws {
        try withNode { served in
            #expect(served.call(.moveLeader, Encoded.id(5)).message == "etcdserver: bad leader transferee")
            #expect(
                try served.response(.moveLeader, Encoded.id(Int64(bitPattern: served.node.memberID.rawValue))).isEmpty)
            let defragmented: Etcdserverpb_DefragmentResponse = try served.ask(.defragment)
            #expect(defragmented.header == served.header(1))
        }
    }

    @Test func aSnapshotCountsDownToItsDigestAndHasEveryAcknowledgedWrite() throws {
        try withNode { served throws in
            #expect(served.write("large", String(repeating: "x", count: 300_000)) == .ok)
            // More copies than may run at once, so each must have given its place back.
            for (number, format) in ["etcd", "moonraft", "moonraft", "moonraft", "moonraft"].enumerated() {
                #expect(served.write("k", "the last word \(number)") == .ok)
                let sent = try served.open(.snapshot, as: [("moonraft-snapshot-format", format)]).end()
                var chunks = try sent.messages.map { try Etcdserverpb_SnapshotResponse(serializedBytes: $0) }
                #expect(sent.status == .ok && chunks.allSatisfy { $0.version == "3.7.0" && !$0.hasHeader })
                let digest = try #require(chunks.last)
                chunks.removeLast()
                #expect(digest.blob.count == 32 && digest.remainingBytes == 0)
                #expect(chunks.count > 8 && chunks.dropLast().allSatisfy { $0.blob.count == 32 << 10 })
                let file = chunks.reduce(into: Data()) { $0 += $1.blob }
                var left = file.count
                for chunk in chunks {
                    left -= chunk.blob.count
                    #expect(chunk.remainingBytes == UInt64(left))
                }
                #expect(file.range(of: Data("the last word \(number)".utf8)) != nil)
                // The magic number of bbolt.
                #expect(file.dropFirst(16).starts(with: [0xED, 0xDA, 0x0C, 0xED]) == (format == "etcd"))
            }
            #expect(try served.outcome(.snapshot, as: [("moonraft-snapshot-format", "zip")]).code == .invalidArgument)
        }
    }

    @Test func sharedPluginsAreListedAsTheyWerePushed() throws {
        try withNode { served in
            let digest = "sha256:" + String(repeating: "a", count: 64)
            func push(_ index: UInt32, _ text: String) -> RPCStatus {
                var chunk = Moonraftpb_PluginPutPieceRequest()
                chunk.digest = digest
                chunk.index = index
                chunk.count = 2
                chunk.data = Data(text.utf8)
                return served.call(.pluginPutPiece, chunk.encoded)
            }
            func get(_ index: UInt32) -> [UInt8] {
                Moonraftpb_PluginGetPieceRequest.with {
                    $0.digest = digest
                    $0.index = index
                }.encoded
            }
            func list() throws -> Moonraftpb_PluginListResponse { try served.ask(.pluginList) }
            #expect(push(1, "second") == .ok)
            #expect(served.call(.pluginGetPiece, get(1)).code == .failedPrecondition)
            #expect(try list().packages.isEmpty)
            #expect(push(0, "first") == .ok)
            let chunk: Moonraftpb_PluginGetPieceResponse = try served.ask(.pluginGetPiece, get(1))
            #expect(chunk.count == 2 && chunk.data.asText == "second")
            #expect(served.call(.pluginGetPiece, get(2)).code == .failedPrecondition)

            var new = Moonraftpb_PluginPutSetRequest()
            new.set.bindings = "[[plugin]]"
            new.set.packages = [
                .with {
                    $0.name = "p"
                    $0.version = "1.2.3"
                    $0.digest = digest
                }
            ]
            let before = Int64(Date().timeIntervalSince1970)
            #expect(served.call(.pluginPutSet, new.encoded) == .ok)
            #expect(served.call(.pluginPutSet, new.encoded).code == .failedPrecondition, "built on no set")
            new.anyBase = true
            #expect(served.call(.pluginPutSet, new.encoded) == .ok)
            let previous = Moonraftpb_PluginActivateRequest.with { $0.target = .previous }
            #expect(served.call(.pluginActivate, previous.encoded).code == .notFound)
            #expect(served.call(.pluginActivate) == .ok)
            let listed = try list()
            #expect(listed.sets.map(\.number) == [1, 2] && listed.packages == [digest])
            #expect(listed.head == 2 && listed.active == 0 && listed.activation == 0)
            #expect(
                listed.pending
                    == .with {
                        $0.id = 1
                        $0.set = 2
                    })
            let set = try #require(listed.sets.last)
            #expect(set.bindings == "[[plugin]]" && set.packages == new.set.packages)
            #expect(set.created >= before - 1 && set.created <= Int64(Date().timeIntervalSince1970) + 1)
        }
    }

    @Test func withoutUsersOnlyThisMachineManagesPlugins() throws {
        try withStillNode { still throws in
            still.lead()
            let methods: [MoonraftAPI.Method] = [
                .pluginPutPiece, .pluginPutSet, .pluginActivate, .pluginList, .pluginGetPiece, .pluginStatus,
                .pluginReload,
            ]
            for method in methods {
                #expect(
                    try InProcessCall(still, method, from: "10.0.0.7").end()?.code == .permissionDenied, "\(method)")
            }
            #expect(try InProcessCall(still, .pluginList).end() == .ok)
        }
    }
}
