import MoonraftBase
import MoonraftKVCodec
import MoonraftWire

// Builds the commands that the core itself proposes, and those whose request a member completes.
extension Command {
    package static func compact(
        revision: Int64, physical: Bool = false, origin: Origin = .client, caller: Caller? = nil
    ) -> [UInt8] {
        let request = Etcdserverpb_CompactionRequest.with {
            $0.revision = revision
            $0.physical = physical
        }
        return encode(kind: .compact, origin: origin, body: request.encoded, caller: caller)
    }

    /// Clients cannot choose this id, so a put with this lease always fails with `leaseNotFound`.
    package static let neverGrantedLease = Int64.min

    /// The caller becomes the owner of the lease.
    package static func leaseGrant(
        id: Int64, ttlSeconds: Int64, origin: Origin = .client, caller: Caller? = nil
    ) -> [UInt8] {
        build(.leaseGrant, origin, caller) { writer in
            writer.int64(1, ttlSeconds)
            writer.int64(2, id)
        }
    }

    /// Origin `core` means that the lease has expired.
    package static func leaseRevoke(id: Int64, origin: Origin = .client, caller: Caller? = nil) -> [UInt8] {
        build(.leaseRevoke, origin, caller) { $0.int64(1, id) }
    }

    package static func leaseCheckpoint(
        _ checkpoints: [(id: Int64, remainingSeconds: Int64)], clockMilliseconds: Int64 = 0
    ) -> [UInt8] {
        var request = Etcdserverpb_LeaseCheckpointRequest()
        // The clock comes first, so that it is correct for the leases that follow.
        if clockMilliseconds > 0 { request.checkpoints.append(.with { $0.remainingTtl = clockMilliseconds }) }
        for checkpoint in checkpoints {
            request.checkpoints.append(
                .with {
                    $0.id = checkpoint.id
                    $0.remainingTtl = checkpoint.remainingSeconds
                })
        }
        return encode(kind: .leaseCheckpoint, origin: .core, body: request.encoded)
    }

    package static func alarm(
        _ action: AlarmAction, member: MemberID, type: AlarmType?, origin: Origin = .client, caller: Caller? = nil
    ) -> [UInt8] {
        let request = Etcdserverpb_AlarmRequest.with {
            $0.action = action
            $0.memberID = member.rawValue
            $0.alarm = type?.proto ?? .none
        }
        return encode(kind: .alarm, origin: origin, body: request.encoded, caller: caller)
    }

    package static func memberUpdate(_ member: Member) -> [UInt8] {
        encode(kind: .memberUpdate, origin: .core, body: member.encoded)
    }

    package static func memberURLs(id: MemberID, _ peerURLs: [String], caller: Caller? = nil) -> [UInt8] {
        let member = Member(id: id, name: "", peerURLs: peerURLs, clientURLs: [])
        return encode(kind: .memberURLs, body: member.encoded, caller: caller)
    }

    package static func clusterVersion(_ version: String) -> [UInt8] {
        encode(kind: .clusterVersion, origin: .core, body: Array(version.utf8))
    }

    /// Writes the body directly into the entry. Grants and revocations are frequent.
    private static func build(
        _ kind: Kind, _ origin: Origin, _ caller: Caller? = nil, _ body: (inout ByteWriter) -> Void
    ) -> [UInt8] {
        var writer = ByteWriter(reusing: encode(kind: kind, origin: origin, body: [], caller: caller))
        body(&writer)
        return writer.bytes
    }
}
