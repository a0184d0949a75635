import FoundationEssentials
import MoonraftAPI
import MoonraftBase
import MoonraftModuleKit
import MoonraftPluginRuntime
import MoonraftSignOnMessages
import MoonraftStateMachine
import MoonraftWire

extension Method {
    package static let whoAmI = Method(
        MethodDefinition(
            "moonraftpb.SignOn", "WhoAmI", callers: .identified,
            traits: [
                .isOrdinaryLoad, .isForOwnPages, .isServedByLearner, .isServedWithoutLeader, .isServedWithoutData,
            ],
            subject: .text("whoami"),
            json: ("signon/whoami", Moonraftpb_WhoAmIRequest.self, Moonraftpb_WhoAmIResponse.self)))
}

/// Single sign-on: the keys of OpenID providers for `jwt.discover`, and the call that tells callers who they are.
package final class SignOnModule: Module {
    package static func extendPlugins(_ extensions: inout PluginExtensions) { extensions.keyIssuer = OpenIDIssuer.self }

    private let status: MemberStatus

    package init(_ member: MemberHandle) { status = member.status }

    package var routes: [MethodRoute] { [.unary(.whoAmI) { [status] in try WhoAmI.serve($0, $1, status) }] }
}

/// `SignOn.WhoAmI`. No `authz` hook decides about the call itself, because a caller without any permission needs it most.
enum WhoAmI {
    static func serve(_ request: Request, _ message: UnsafeRawBufferPointer, _ status: MemberStatus) throws {
        let wanted: Moonraftpb_WhoAmIRequest = try decodeMessage(message)
        // An operator must be able to log in without a quorum, to learn what is wrong.
        let checks: [AdmissionCheck] = status.hasLeader ? [.current, .plugins] : [.plugins]
        request.admit(.whoAmI, message, checks: checks + [.credential]) { request, message in
            var request = request
            let caller = identity(of: request)
            request.trail = request.path.gate?.trail(request.call, .whoAmI, message, request.user, asksPlugins: false)
            switch caller {
            case .failure(let status): request.reject(status)
            case .success(let caller):
                var response = Moonraftpb_WhoAmIResponse()
                response.user = caller.user
                // Only these give permissions.
                response.roles = request.user?.roleNames ?? caller.roles
                request.path.decide(for: request.call) {
                    response.administrator = request.isFromAdministrator
                    if !wanted.key.isEmpty { response.denial = denial(of: wanted, to: caller, request) ?? "" }
                } then: {
                    request.respond(response.encoded)
                }
            }
        }
    }

    private static func identity(of request: Request) -> Result<PluginIdentity, RPCStatus> {
        guard let gate = request.path.gate else {
            return .success(PluginIdentity(user: request.user?.nameText ?? "", roles: request.user?.roleNames ?? []))
        }
        return gate.identity(admitted: request.call, request.user)
    }

    /// Checks a range, a put, or for a write of several keys a delete. Admission hooks need a value, so they do not run.
    private static func denial(
        of wanted: Moonraftpb_WhoAmIRequest, to caller: PluginIdentity, _ request: Request
    ) -> String? {
        let isGranted = wanted.key.withUnsafeBytes { key in
            wanted.rangeEnd.withUnsafeBytes {
                request.user?.permissions.allows(wanted.write ? .write : .read, key: key, rangeEnd: $0)
            }
        }
        if isGranted == false { return "none of your roles grants this access" }
        let (rpc, kind): (RPCKind, PluginOp.Kind) =
            switch (wanted.write, wanted.rangeEnd.isEmpty) {
            case (false, _): (.range, .range)
            case (true, true): (.put, .put)
            case (true, false): (.deleteRange, .deleteRange)
            }
        guard let gate = request.path.gate, gate.plugins.set.selects(rpc).contains(.authz) else { return nil }
        let op = PluginOp(kind: kind, key: Array(wanted.key), rangeEnd: Array(wanted.rangeEnd))
        let chain = gate.dryRunPlugins
        chain.beginRequest(providerCalls: gate.providerCalls(of: request.call))
        return chain.authorize(PluginRequest(rpc: rpc, ops: [op]), caller).isAllowed
            ? nil : "a plugin denies this access"
    }
}
