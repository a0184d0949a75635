// Requests that wait for the replica. Unchecked `Sendable`: they travel to the replica and back, but only their own
// event loop uses them.

import MoonraftKVCodec
import MoonraftMVCC
import MoonraftNode
import MoonraftRPC
import MoonraftReplica
import MoonraftStateMachine

/// A request that waits for its command to be applied.
final class PendingWrite: ReplyWaiter, @unchecked Sendable {
    private let request: Request
    let loopIndex: Int
    /// The proposed command. ``LoopContext/waitingWriteBytes`` includes its length until the result is known.
    private let entry: [UInt8]
    private let showsRevision: Bool
    /// Fields that few writes need; nil for the others.
    private var notes: Notes?

    private final class Notes {
        let asker: String?
        let late: SlowProposal?

        init(asker: String?, late: SlowProposal?) {
            self.asker = asker
            self.late = late
        }
    }

    init(_ request: Request, _ entry: [UInt8], showsRevision: Bool, asker: String?) {
        if let asker { notes = Notes(asker: asker, late: nil) }
        self.request = request
        self.entry = entry
        self.showsRevision = showsRevision
        loopIndex = request.context.loop.index
    }

    var asker: String? { notes?.asker }

    func isLate(_ proposal: SlowProposal) { notes = Notes(asker: notes?.asker, late: proposal) }

    private func description(_ changed: EventBatch? = nil) -> SlowRequest {
        SlowRequest(notes?.late, changed, arrivedAt: request.call.arrivedAt.uptimeNanoseconds)
    }

    func replicaAnswered(_ answer: ReplicaAnswer) {
        request.context.waitingWriteBytes -= entry.count
        switch answer {
        case .applied(let result, let index, let term):
            let position = Request.LogPosition(revision: result.revision, index: index, term: term)
            request.trail?.applied(result)
            let denial = result.unmet.isEmpty ? nil : request.trail?.failed(result.unmet, request.call)
            if result.error == .pluginsChanged {
                // This command had no effect.
                Command.body(of: entry).withUnsafeBytes { request.judgeAgain($0, at: position) }
            } else if let error = result.error {
                if error == .permissionDenied { request.reportRefusal() }
                if error == .noSpace { request.context.raiseAlarmIfFull(cost: Int64(entry.count)) }
                request.refuse(denial ?? RPCStatus(error), at: position, about: description())
            } else {
                request.reply(
                    revision: showsRevision ? result.revision : 0, term: term, body: result.body, at: position,
                    about: description(result.events))
            }
        case .refused(let error):
            request.refuse(request.trail?.failed(with: error) ?? RPCStatus(error), about: description())
        default: preconditionFailure("a command got the response \(answer)")
        }
    }
}

/// A request that waits until a linearizable read is allowed.
final class PendingRead: ReplyWaiter, @unchecked Sendable {
    private let request: Request
    let loopIndex: Int
    private let about: () -> SlowRequest
    private let body: () throws -> Void
    /// The request, if the plugins must evaluate it again after they have changed.
    private let message: [UInt8]?

    init(
        _ request: Request, _ about: @escaping () -> SlowRequest, again message: [UInt8]?,
        _ body: @escaping () throws -> Void
    ) {
        self.message = message
        self.request = request
        self.about = about
        self.body = body
        loopIndex = request.context.loop.index
    }

    func run() {
        do { try body() } catch { request.refuse(RPCStatus(error), about: about()) }
    }

    func replicaAnswered(_ answer: ReplicaAnswer) {
        switch answer {
        case .readReady:
            // A member that was behind has just learned of other plugins.
            guard let message, request.isJudgedByOldPlugins else { return run() }
            message.withUnsafeBytes { request.judgeAgain($0) }
        case .refused(let error): request.refuse(RPCStatus(error), about: about())
        default: preconditionFailure("a read got the response \(answer)")
        }
    }
}
