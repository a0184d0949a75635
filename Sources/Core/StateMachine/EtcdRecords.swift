// Records whose bytes differ between our buckets and those of etcd's database. All others are equal.

import MoonraftFormats
import MoonraftKVCodec
import MoonraftWire

package enum EtcdRecords {
    /// A lease for etcd, which has no lease clock: the remaining time is counted at this moment.
    ///
    /// - Parameter clock: the value of `leaseClock`.
    /// - Returns: nil when the record is malformed.
    package static func lease(_ record: UnsafeRawBufferPointer, clock: Int64) -> [UInt8]? {
        guard let lease = try? LeaseRecord(record) else { return nil }
        var remaining = lease.remainingSeconds
        if remaining > 0, let begin = lease.checkpointedAt {
            // Rounded up, because a lease must not end early. 0 would mean the full time.
            remaining = max(1, remaining - max(0, clock - begin) / 1000)
        }
        return Format_Lease.with {
            $0.id = lease.id
            $0.ttl = lease.ttlSeconds
            $0.remainingTtl = remaining
            // etcd has no such field and ignores it.
            $0.owner = lease.owner.text
        }.encoded
    }

    /// A user from etcd, with the roles sorted. etcd sorts them the same way, but does not check the order when it
    /// reads them.
    package static func user(_ record: UnsafeRawBufferPointer) -> [UInt8]? {
        guard var user = try? AuthUser(record) else { return nil }
        user.roles = Set(user.roles).sorted()
        return ByteWriter.encode(user.encode)
    }

    /// A role of etcd with its permissions in our form.
    package static func role(_ record: UnsafeRawBufferPointer) -> [UInt8]? {
        guard var role = try? AuthRole(record) else { return nil }
        role.adaptFromEtcd()
        return ByteWriter.encode(role.encode)
    }
}

extension AuthRole {
    /// etcd sorts permissions by key only. Its older releases also store those whose range is empty, which allow nothing.
    mutating func adaptFromEtcd() {
        permissions.removeAll { !$0.isValid }
        permissions.sort { $0.precedes($1) }
    }
}
