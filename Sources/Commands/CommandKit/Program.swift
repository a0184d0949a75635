import CMoonraftSupport

/// How this program names itself.
package enum Program {
    /// The last component of the path by which the process was started.
    package static let invokedName = String(
        decoding: Arguments.programPath.split(separator: UInt8(ascii: "/")).last ?? [], as: UTF8.self)
    /// Under that name, the program has etcdctl's offline commands and saves snapshots in etcd's format.
    package static let isEtcdctl = invokedName == "etcdctl"
    package static let name = isEtcdctl ? "etcdctl" : "moonctl"
    /// Scripts compare the version of etcdctl with those of etcd.
    package static let version = isEtcdctl ? "3.7.1" : MOONRAFT_VERSION
    /// The newest etcd API that the commands support.
    package static let apiVersion = "3.7"
}
