import MoonraftBase
import MoonraftModuleFixture
import MoonraftModuleKit
import MoonraftNode
import MoonraftRPC
import MoonraftReplica
import MoonraftStateMachine
import Testing

@testable import MoonraftAPI

/// How a member treats the methods of a module. A method that appears nowhere is for administrators, and needs a leader.
struct MethodRules: Equatable {
    typealias Methods = Set<MoonraftAPI.Method>

    var openToEveryUser: Methods = []
    var needingNoUser: Methods = []
    var usingKeys: Methods = []
    var servedWithoutLeader: Methods = []
    var servedByLearners: Methods = []
    var servedDuringImport: Methods = []
    /// Those for which a message that cannot be decoded is not an internal error.
    var notDecodedFirst: Methods = []
    /// What is checked again at apply.
    var commands: [MoonraftAPI.Method: Command.Kind] = [:]
    var namesForPlugins: [MoonraftAPI.Method: String] = [:]
    /// The names of the methods, by their paths in the JSON gateway.
    var paths: [String: String] = [:]
}

extension MethodRules {
    /// Finds the rules out, with members that have only this module.
    init(of module: any Module.Type) throws {
        self.init()
        var all = Methods()
        let message = Encoded.name("closed")
        try withUsers(modules: [module]) { served, _, _ in
            all = Set(served.modules.methods).subtracting(MoonraftAPI.Method.builtIn)
            let guest = try #require(SignedInUser(Principal(name: AuthName("guest")), served.node.auth))
            openToEveryUser = all.filter { method in
                method.needsUser && message.withUnsafeBytes { guest.rejection(method, $0) == nil }
            }
        }
        needingNoUser = all.filter { !$0.needsUser }
        usingKeys = all.filter(\.usesKeys)
        servedWithoutLeader = all.filter { message.withUnsafeBytes($0.isServedWithoutLeader) }
        for method in all {
            commands[method] = message.withUnsafeBytes { method.command($0) }
            namesForPlugins[method] = method.pluginKind.map { "\($0.name)" }
        }
        paths = GatewayRoute.all(of: Array(all)).filter { all.contains($0.value.method) }.mapValues(\.method.name)
        try withStillNode(modules: [module]) { still in
            // The message is broken, so that no call waits.
            func methods(notRejectedWith isRejection: (RPCStatus) -> Bool) throws -> Methods {
                try all.filter { try !isRejection(still.outcome($0, [0xFF])) }
            }
            still.node.status.isLearner.store(true, ordering: .relaxed)
            servedByLearners = try methods { $0.message == "etcdserver: rpc not supported for learner" }
            still.node.status.isLearner.store(false, ordering: .relaxed)
            still.lead()
            notDecodedFirst = try methods { $0.code == .internal }
            still.node.status.set(.importing)
            servedDuringImport = try methods { $0 == RPCStatus(ApplyError.importing) }
        }
    }
}
