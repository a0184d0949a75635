/// The named databases: one for each bucket of etcd's backend (etcd server/storage/schema/bucket.go).
///
/// The raw value is the index in all arrays that have one element per bucket. The cases are sorted by name, which
/// is also the order of `Backend.hash`.
package enum BackendBucket: Int, CaseIterable, Sendable {
    /// LMDB's limit on the length of keys in Debian's build.
    static let maxKeyBytes = 511

    case alarm
    case auth
    case authRoles
    case authUsers
    case cluster
    /// Maps a revision (`RevisionKey`) to an encoded `mvccpb.KeyValue`.
    case key
    case lease
    case members
    case membersRemoved
    /// Applied index, term, compaction revisions, and the format version of this backend.
    case meta
    case plugins

    /// The name of the database in the file.
    package var name: String {
        switch self {
        case .alarm: "alarm"
        case .auth: "auth"
        case .authRoles: "authRoles"
        case .authUsers: "authUsers"
        case .cluster: "cluster"
        case .key: "key"
        case .lease: "lease"
        case .members: "members"
        case .membersRemoved: "members_removed"
        case .meta: "meta"
        case .plugins: "plugins"
        }
    }
}
