import FoundationEssentials
import MoonraftRPC
import MoonraftWire

extension Session {
    private static let pause = Duration.milliseconds(500)

    /// Prints each new leader of an election. Resumes after a lost connection.
    func observe(_ election: Data) async throws(CommandError) {
        var request = V3electionpb_LeaderRequest()
        request.name = election
        var shown: Int64 = 0
        do throws(RPCStatus) {
            while true {
                let stream = try await client.stream(.observe)
                stream.send(try ClusterClient.encode(request))
                stream.closeSend()
                var isOpen = true
                while isOpen {
                    switch stream.receive() {
                    case .timedOut: continue
                    case .message(let bytes):
                        let leader: V3electionpb_LeaderResponse = try ClusterClient.decode(bytes)
                        // A new stream begins with the present leader.
                        if leader.kv.modRevision <= shown { continue }
                        shown = leader.kv.modRevision
                        try show(leader)
                    case .closed(let status, _):
                        let isLost = status.code == .unavailable || client.forgetToken(rejectedWith: status.message)
                        if !isLost { throw status }
                        client.moveOn(ifTurnedAwayWith: status)
                        isOpen = false
                    }
                }
                client.drop()
                try? await Task.sleep(for: Self.pause)
            }
        } catch {
            throw CommandError(.error, error.clientText)
        }
    }

    private func show(_ leader: V3electionpb_LeaderResponse) throws(RPCStatus) {
        var response = Etcdserverpb_RangeResponse()
        response.header = leader.header
        response.kvs = [leader.kv]
        response.count = 1
        do throws(CommandError) { try print(response) } catch { throw RPCStatus(.internal, error.message ?? "") }
    }
}
