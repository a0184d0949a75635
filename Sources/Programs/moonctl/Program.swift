import CMoonraftSupport

/// How this program names itself.
enum Program {
    static let name = "moonctl"
    static let version = MOONRAFT_VERSION
    /// The newest etcd API that the commands support.
    static let apiVersion = "3.7"
}
