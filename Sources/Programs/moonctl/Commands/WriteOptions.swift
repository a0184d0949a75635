import ArgumentParser
import FoundationEssentials
import Moonraft
import MoonraftAdminWire
import MoonraftCommandKit
import MoonraftGoText
import MoonraftWire

/// The flags of `put` and `del` that only Moonraft's client has.
struct WriteOptions: ParsableArguments {
    @Flag(help: "Show what permissions and plugins would do with the request, and change nothing.") var dryRun = false
    @Option(
        help: ArgumentHelp(
            "Write only if the key was last changed at this revision; 0 if it must not exist.", valueName: "revision"),
        transform: GoNumber.integer)
    var ifRevision: Int64?

    var isUsed: Bool { dryRun || ifRevision != nil }

    /// Sends a put or a delete as the flags say, and prints the result.
    func send(_ write: Etcdserverpb_RequestOp.OneOf_Request, _ session: Session) async throws(CommandError) {
        var operation = Etcdserverpb_RequestOp.with { $0.request = write }
        let key = if case .requestPut(let put) = write { put.key } else { operation.requestDeleteRange.key }
        if let ifRevision {
            operation.requestTxn = .with {
                $0.compare = [
                    .with {
                        $0.key = key
                        $0.target = .mod
                        $0.modRevision = ifRevision
                    }
                ]
                $0.success = [.with { $0.request = write }]
            }
        }
        if dryRun {
            let request = Moonraftpb_DryRunRequest.with { $0.request = operation }
            let response: Moonraftpb_DryRunResponse = try await session.call(.dryRun, request)
            try session.print(response)
            if response.code != 0 { throw CommandError(.error, nil) }
            if !response.succeeded { throw conflict(key) }
            return
        }
        switch operation.request {
        case .requestPut(let put): try session.print(try await session.call(.put, put) as Etcdserverpb_PutResponse)
        case .requestDeleteRange(let delete):
            try session.print(try await session.call(.deleteRange, delete) as Etcdserverpb_DeleteRangeResponse)
        default:
            let response: Etcdserverpb_TxnResponse = try await session.call(.txn, operation.requestTxn)
            switch response.responses.first?.response {
            case .responsePut(let put): try session.print(put)
            case .responseDeleteRange(let delete): try session.print(delete)
            default: throw conflict(key)
            }
        }
    }

    private func conflict(_ key: Data) -> CommandError {
        let state = ifRevision == 0 ? "exists" : "was not last changed at revision \(ifRevision ?? 0)"
        return CommandError(.error, "the key \(GoText.quote(key)) \(state), so nothing was written")
    }
}
