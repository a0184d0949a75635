import MoonraftKVCodec

// Builds the commands that the core itself proposes, and those of requests that are not on the hot path.
extension Command {
    package static func compact(
        revision: Int64, physical: Bool = false, origin: Origin = .client, caller: Caller? = nil
    ) -> [UInt8] {
        build(.compact, origin, caller) { writer in
            writer.int64(1, revision)
            writer.bool(2, physical)
        }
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
        build(.leaseCheckpoint, .core) { writer in
            // The clock comes first, so that it is correct for the leases that follow.
            if clockMilliseconds > 0 { writer.nested(1) { $0.int64(2, clockMilliseconds) } }
            for checkpoint in checkpoints {
                writer.nested(1) {
                    $0.int64(1, checkpoint.id)
                    $0.int64(2, checkpoint.remainingSeconds)
                }
            }
        }
    }

    package static func alarm(
        _ action: AlarmAction, member: UInt64, type: AlarmType?, origin: Origin = .client, caller: Caller? = nil
    ) -> [UInt8] {
        build(.alarm, origin, caller) { writer in
            writer.int64(1, Int64(action.rawValue))
            writer.uint64(2, member)
            writer.int64(3, Int64(type?.rawValue ?? 0))
        }
    }

    package static func memberUpdate(_ member: Member) -> [UInt8] {
        build(.memberUpdate, .core) { member.encode(into: &$0) }
    }

    package static func memberURLs(id: UInt64, _ peerURLs: [String], caller: Caller? = nil) -> [UInt8] {
        build(.memberURLs, .client, caller) {
            Member(id: id, name: "", peerURLs: peerURLs, clientURLs: []).encode(into: &$0)
        }
    }

    package static func clusterVersion(_ version: String) -> [UInt8] {
        build(.clusterVersion, .core) { $0.raw([UInt8](version.utf8)) }
    }

    static func build(
        _ kind: Kind, _ origin: Origin, _ caller: Caller? = nil, _ body: (inout ByteWriter) -> Void
    ) -> [UInt8] {
        var writer = ByteWriter(reusing: encode(kind: kind, origin: origin, body: [], caller: caller))
        body(&writer)
        return writer.bytes
    }
}
