// Access to the buckets for tools that work on a backend without running it: restoring a backup, checking one,
// `--force-new-cluster`. The encodings are those of StateBucket.swift and Persistence.swift.

import MoonraftBase
import MoonraftFormats
import MoonraftKVCodec
import MoonraftWire

/// The contents of bucket `meta`.
package struct StoredMeta: Equatable, Sendable {
    /// 0 when nothing has been committed.
    package var appliedIndex: UInt64 = 0
    package var appliedTerm: UInt64 = 0
    package var confState: [UInt8] = []
    package var currentRevision: Int64 = 1
    /// -1 for none, as in the store.
    package var scheduledCompactRevision: Int64 = -1
    package var finishedCompactRevision: Int64 = -1
    /// Membership changes in log entries up to this index are void; 0 for none. See
    /// `StateKey.forcedMembershipIndex`.
    package var forcedMembershipIndex: UInt64 = 0
    package var lineage = Lineage()
    package var termStarts = TermStarts()
    /// See `StateMachine.origin`.
    package var origin: MemberID = 0
    /// It may be that of a later release.
    package var featureLevel = FeatureLevel.oldest
    /// Nil until the state machine has run on a restored or imported database.
    package var lastWrite: ClientWrite?

    package init() {}

    /// Reads below this revision are rejected.
    package var compactRevision: Int64 { max(scheduledCompactRevision, finishedCompactRevision) }

    /// Reads one pair of bucket `meta`. Ignores unknown keys.
    ///
    /// - Returns: false when the value is malformed.
    package mutating func read(
        _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer
    ) -> Bool {
        switch String(decoding: key, as: UTF8.self) {
        case StateKey.appliedIndex: return Self.take(StateBytes.number(value), &appliedIndex)
        case StateKey.appliedTerm: return Self.take(StateBytes.number(value), &appliedTerm)
        case StateKey.confState: confState = [UInt8](value)
        case StateKey.currentRevision:
            let number = StateBytes.number(value).flatMap { Int64(exactly: $0) }
            return Self.take(number, &currentRevision)
        case StateKey.scheduledCompactRevision:
            return Self.take(Self.revision(value), &scheduledCompactRevision)
        case StateKey.finishedCompactRevision:
            return Self.take(Self.revision(value), &finishedCompactRevision)
        case StateKey.forcedMembershipIndex:
            return Self.take(StateBytes.number(value), &forcedMembershipIndex)
        case StateKey.featureLevel:
            let number = StateBytes.number(value).flatMap { UInt32(exactly: $0) }
            return Self.take(number.map(FeatureLevel.init), &featureLevel)
        case StateKey.lastWrite:
            lastWrite = try? ClientWrite(value)
            return lastWrite != nil
        case StateKey.lineage: return Self.take(try? Lineage(value), &lineage)
        case StateKey.termStarts: return Self.take(try? TermStarts(value), &termStarts)
        case StateKey.origin: return Self.take(StateBytes.number(value).map { MemberID($0) }, &origin)
        default: break
        }
        return true
    }

    private static func take<Value>(_ found: Value?, _ place: inout Value) -> Bool {
        guard let found else { return false }
        place = found
        return true
    }

    private static func revision(_ value: UnsafeRawBufferPointer) -> Int64? {
        StateBytes.revision(from: value).flatMap { $0 >= 0 ? $0 : nil }
    }

    /// The changes that write these values.
    package var changes: [BucketChange] {
        func meta(_ key: String, _ value: [UInt8]?) -> BucketChange {
            BucketChange(bucket: .meta, key: [UInt8](key.utf8), value: value)
        }
        func revision(_ number: Int64) -> [UInt8]? { number < 0 ? nil : StateBytes.revision(number) }
        return [
            meta(
                StateKey.featureLevel,
                featureLevel == .oldest ? nil : StateBytes.bigEndian(UInt64(featureLevel.number))),
            meta(StateKey.confState, confState),
            meta(StateKey.appliedIndex, StateBytes.bigEndian(appliedIndex)),
            meta(
                StateKey.currentRevision,
                StateBytes.bigEndian(UInt64(bitPattern: currentRevision))),
            meta(StateKey.finishedCompactRevision, revision(finishedCompactRevision)),
            meta(
                StateKey.forcedMembershipIndex,
                forcedMembershipIndex == 0 ? nil : StateBytes.bigEndian(forcedMembershipIndex)),
            meta(StateKey.lineage, lineage == Lineage() ? nil : lineage.encoded),
            meta(StateKey.lastWrite, lastWrite?.encoded),
            meta(StateKey.origin, origin == 0 ? nil : StateBytes.bigEndian(origin.rawValue)),
            meta(StateKey.scheduledCompactRevision, revision(scheduledCompactRevision)),
            meta(StateKey.appliedTerm, StateBytes.bigEndian(appliedTerm)),
            meta(StateKey.termStarts, termStarts == TermStarts() ? nil : termStarts.encoded),
        ]
    }
}

extension StateKey {
    /// 8 bytes big endian. `--force-new-cluster` sets it to the last index of the log at that moment. Membership
    /// changes up to this index are void.
    package static let forcedMembershipIndex = "forcedMembershipIndex"
}

/// Builds and checks single pairs.
package enum StoredState {
    /// The change that adds or updates a member.
    package static func member(_ member: Member) -> BucketChange {
        BucketChange(bucket: .members, key: StateBytes.hex(member.id), value: member.encoded)
    }

    /// The change that activates an alarm.
    package static func alarm(_ alarm: Alarm) -> BucketChange {
        BucketChange(bucket: .alarm, key: alarm.encoded, value: [])
    }

    /// The change that deletes a member.
    package static func noMember(_ id: MemberID) -> BucketChange {
        BucketChange(bucket: .members, key: StateBytes.hex(id), value: nil)
    }

    /// The change that records an id as removed, or deletes that record.
    package static func removedMember(_ id: MemberID, isRemoved: Bool) -> BucketChange {
        BucketChange(
            bucket: .membersRemoved, key: StateBytes.hex(id),
            value: isRemoved ? [UInt8]("removed".utf8) : nil)
    }

    /// The first two fields of a lease record, id and TTL.
    package static func leaseWithoutTimeLeft(_ record: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
        guard let fields = try? NumberFields(record) else { return record }
        let size = int64FieldSize(fields[1]) + int64FieldSize(fields[2])
        return UnsafeRawBufferPointer(rebasing: record.prefix(size))
    }

    /// Whether this version could have written a pair. Does not check `meta`.
    package static func isSound(
        _ bucket: StateBucket, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer
    ) -> Bool {
        switch bucket {
        case .meta: return true
        case .lease:
            guard let lease = try? LeaseRecord(value) else { return false }
            return StateBytes.number(key) == UInt64(bitPattern: lease.id)
        case .alarm: return (try? Alarm(key)) != nil
        case .auth:
            var state = AuthState()
            return state.read(key, value)
        case .authRoles:
            guard let role = try? AuthRole(value) else { return false }
            return role.permissions.allSatisfy(\.isValid) && role.name.text.utf8.elementsEqual(key)
        case .authUsers:
            guard let user = try? AuthUser(value) else { return false }
            return user.name.text.utf8.elementsEqual(key)
        case .members:
            guard let member = try? Member(value) else { return false }
            return StateBytes.hex(member.id).elementsEqual(key)
        case .membersRemoved:
            guard key.count <= 16, let text = String(validating: key, as: UTF8.self),
                let id = MemberID(hexadecimal: text)
            else { return false }
            return StateBytes.hex(id).elementsEqual(key)
        case .plugins:
            var state = PluginState()
            return state.read(key, value)
        case .cluster:
            return String(decoding: key, as: UTF8.self) != StateKey.clusterVersion
                || StateMachine.checkedVersion(value) != nil
        }
    }
}

// Records whose bytes differ between our buckets and those of etcd's database. All others are equal.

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
