// etcdserverpb.Cluster: changes and lists the members (etcd api/v3rpc/member.go).
//
// This service computes the id of a new member as etcd does. The leader and the state machine decide whether a change
// is allowed. As in etcd, headers have revision 0.

import CMoonraftSupport
import MoonraftBase
import MoonraftNode
import MoonraftRPC
import MoonraftReplica
import MoonraftStateMachine
import MoonraftText
import MoonraftThreads
import MoonraftWire

/// The Cluster service of one event loop.
final class ClusterService {
    /// Every member stores these URLs and returns them in every list, so their number and length are limited.
    private static let maxPeerURLs = 16
    private static let maxURLBytes = 1024
    private static let badURLs = RPCStatus(.invalidArgument, "etcdserver: given member URLs are invalid")

    private let context: LoopContext

    init(_ context: LoopContext) { self.context = context }

    // MARK: Changes

    func memberAdd(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let add: Etcdserverpb_MemberAddRequest = try decodeMessage(message)
        request.admit(.memberAdd, message) { [self] request, _ in
            let urls = try Self.checked(add.peerUrls)
            let id = Identity.memberID(peerURLs: urls, joinedAt: timeSince1970().wholeMicroseconds)
            let member = Member(id: id, name: "", peerURLs: urls, clientURLs: [], isLearner: add.isLearner)
            request.trail?.describe(nil, [("member", .id(id.rawValue)), ("learner", .boolean(add.isLearner))])
            try change(request, .add(member)) { [context] members in
                var response = Etcdserverpb_MemberAddResponse()
                response.header = context.generatedHeader(revision: 0)
                response.member = member.proto
                response.members = members
                return response.encoded
            }
        }
    }

    func memberRemove(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let remove: Etcdserverpb_MemberRemoveRequest = try decodeMessage(message)
        request.admit(.memberRemove, message) { [self] request, _ in
            try change(request, .remove(MemberID(remove.id))) { [context] members in
                var response = Etcdserverpb_MemberRemoveResponse()
                response.header = context.generatedHeader(revision: 0)
                response.members = members
                return response.encoded
            }
        }
    }

    func memberPromote(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let promote: Etcdserverpb_MemberPromoteRequest = try decodeMessage(message)
        let sharedCounters = context.sharedCounters
        request.admit(.memberPromote, message) { [self] request, _ in
            try change(
                request, .promote(MemberID(promote.id)), rejected: { sharedCounters.promoted(failure: $0.message) }
            ) {
                [context] members in
                sharedCounters.promoted(failure: nil)
                var response = Etcdserverpb_MemberPromoteResponse()
                response.header = context.generatedHeader(revision: 0)
                response.members = members
                return response.encoded
            }
        }
    }

    /// This is an ordinary command, because peer URLs do not affect consensus.
    func memberUpdate(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let update: Etcdserverpb_MemberUpdateRequest = try decodeMessage(message)
        request.admit(.memberUpdate, message) { request, _ in
            request.trail?.describe(nil, [("member", .id(update.id))])
            let urls = try Self.checked(update.peerUrls)
            if update.id == 0 { throw ApplyError.memberNotFound }
            request.propose(
                Command.memberURLs(id: MemberID(update.id), urls, caller: request.caller), showsRevision: false,
                requester: request.requester)
        }
    }

    private func change(
        _ request: Request, _ change: MembershipChange, rejected: @escaping (RPCStatus) -> Void = { _ in },
        response: @escaping ([Etcdserverpb_Member]) -> [UInt8]
    ) throws {
        // No member has id 0, and a log entry cannot express it.
        if change.memberID == 0 {
            rejected(RPCStatus(ApplyError.memberNotFound))
            throw ApplyError.memberNotFound
        }
        let node = context.node
        request.ask(requester: request.requester, { node.changeMembership(change, $0) }, rejected: rejected) {
            members in
            request.respond(response(members.map(\.proto)))
        }
    }

    /// Validates the URLs and returns them as they are stored: normalized and sorted.
    private static func checked(_ texts: [String]) throws(RPCStatus) -> [String] {
        guard (1...maxPeerURLs).contains(texts.count) else { throw badURLs }
        var urls: [EndpointURL] = []
        for text in texts {
            guard text.utf8.count <= maxURLBytes, let url = try? EndpointURL(text) else { throw badURLs }
            urls.append(url)
        }
        return urls.sorted().map(\.description)
    }

    // MARK: MemberList

    func memberList(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let list: Etcdserverpb_MemberListRequest = try decodeMessage(message)
        request.admit(.memberList, message) { [context] request, _ in
            request.whenReadable(serializable: !list.linearizable) {
                request.ask({ context.node.members($0, context.turns) }) { members in
                    var response = Etcdserverpb_MemberListResponse()
                    response.header = context.generatedHeader(revision: 0)
                    response.members = members.map(\.proto)
                    request.respond(response.encoded)
                }
            }
        }
    }
}
