/// A line of etcd's log for which start scripts and test rigs wait. It is written only under the name `etcd`, because it
/// would confuse a reader who knows only Moonraft.
package enum EtcdLogLine: UInt64, Sendable {
    case published, capabilitiesEnabled
    /// A peer belongs to another cluster.
    case clusterIDMismatch
    /// A peer expects another member at this address.
    case memberIDMismatch
    /// A peer has rejected this member's certificate.
    case badCertificate
    /// This member has rejected a peer's certificate.
    case certificateRejected
}
