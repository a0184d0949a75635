// Users and roles in the backend. Names and values of the buckets are etcd's (server/storage/schema/auth*.go).

import MoonraftKVCodec

extension AuthState {
    /// The changes of the backend that lead from `old` to this state, in order.
    func changes(since old: AuthState) -> [BucketChange] {
        if old == self { return [] }
        var changes = [
            BucketChange(bucket: .auth, key: [UInt8](StateKey.authEnabled.utf8), value: [isEnabled ? 1 : 0]),
            BucketChange(
                bucket: .auth, key: [UInt8](StateKey.authRevision.utf8), value: StateBytes.bigEndian(revision)),
        ]
        let roleNames = Set(old.roles.keys).union(roles.keys).filter { old.roles[$0] != roles[$0] }
        for name in roleNames.sorted() {
            let role = roles[name].map { ByteWriter.encode($0.encode) }
            changes.append(BucketChange(bucket: .authRoles, key: [UInt8](name.text.utf8), value: role))
        }
        let userNames = Set(old.users.keys).union(users.keys).filter { old.users[$0] != users[$0] }
        for name in userNames.sorted() {
            let user = users[name].map { ByteWriter.encode($0.encode) }
            changes.append(BucketChange(bucket: .authUsers, key: [UInt8](name.text.utf8), value: user))
        }
        return changes
    }

    /// Takes one pair of bucket `auth`. Ignores unknown keys.
    ///
    /// - Returns: false when the value is malformed.
    mutating func read(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) -> Bool {
        switch String(decoding: key, as: UTF8.self) {
        case StateKey.authEnabled:
            guard value.count == 1, value[0] <= 1 else { return false }
            isEnabled = value[0] == 1
        case StateKey.authRevision:
            guard let number = StateBytes.number(value), number > 0 else { return false }
            revision = number
        default: break
        }
        return true
    }

    /// Everything, for the hash of the state.
    func encode(into writer: inout ByteWriter) {
        writer.bool(1, isEnabled)
        writer.uint64(2, revision)
        for user in sortedUsers { writer.nested(3) { user.encode(into: &$0) } }
        for role in sortedRoles { writer.nested(4) { role.encode(into: &$0) } }
    }
}
