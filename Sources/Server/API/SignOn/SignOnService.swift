// moonraftpb.SignOn: the calls with which moonctl and the console get tokens from an identity provider.

import MoonraftAdminWire
import MoonraftBase
import MoonraftPluginRuntime
import MoonraftPluginSinks
import MoonraftRPC
import MoonraftThreads
import MoonraftWire
import NIOConcurrencyHelpers
import NIOCore

/// The SignOn service of one event loop, except for ``WhoAmI``.
final class SignOnService {
    /// Each exchange has a thread, because a provider can hang.
    private static let maxExchanges = 16
    private static let maxExchangesPerClient = 4
    private static let busy = RPCStatus(.unavailable, "moonraft: too many logins are running", reason: .overloaded)

    private var running: [ObjectIdentifier: Request] = [:]
    /// Keeps the threads from posting to an event loop that has ended.
    private let isStopped = NIOLockedValueBox(false)

    func providers(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let _: Moonraftpb_ProvidersRequest = try decodeMessage(message)
        let response = Moonraftpb_ProvidersResponse.with { $0.providers = request.loginProviders.map(\.message) }
        request.respond(response.encoded)
    }

    func exchange(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let wanted: Moonraftpb_ExchangeRequest = try decodeMessage(message)
        guard let step = wanted.step else { throw RPCStatus(.invalidArgument, "moonraft: the request has no step") }
        guard let provider = request.loginProviders.first(where: { $0.issuer.url == wanted.issuer }) else {
            throw RPCStatus.provider("is not configured for logins", code: .failedPrecondition)
        }
        let exchange = try OAuthExchange(step, at: provider)
        let own = running.values.count { $0.call.flow.client === request.call.flow.client }
        guard running.count < Self.maxExchanges, own < Self.maxExchangesPerClient else {
            throw Self.busy
        }

        let id = ObjectIdentifier(request.call)
        let loop = request.call.loop
        let back = LoopContinuation(on: loop) { [weak self] (result: Result<Moonraftpb_ExchangeResponse, RPCStatus>) in
            guard let request = self?.running.removeValue(forKey: id) else { return }
            switch result {
            case .success(let response): request.respond(response.encoded)
            case .failure(let status): request.reject(status)
            }
        }
        let hasStarted = OwnedThread.startDetached(name: "login") { [isStopped] in
            let result = Result { () throws(RPCStatus) in try Self.send(exchange, to: provider) }
            isStopped.withLockedValue { isStopped in
                if !isStopped { loop.eventLoop.execute { loop.batch { back.body(result) } } }
            }
        }
        guard hasStarted else { throw Self.busy }
        running[id] = request
    }

    /// A member that stops does not wait for providers.
    func stop() {
        isStopped.withLockedValue { $0 = true }
        for request in running.values { request.reject(.serverStopped) }
        running = [:]
    }

    private static func send(
        _ exchange: OAuthExchange, to provider: LoginProvider
    ) throws(RPCStatus) -> Moonraftpb_ExchangeResponse {
        guard let url = try? SinkURL(exchange.url) else { throw .provider("has an invalid endpoint") }
        let response: (status: Int, body: [UInt8])
        do throws(SinkError) {
            response = try ProviderClient(authorities: provider.issuer.authorities).send(
                "POST", url, headers: exchange.headers, body: Array(exchange.body.utf8))
        } catch {
            throw .provider("cannot be reached: \(error.message)")
        }
        return try exchange.response(status: response.status, body: response.body, now: timeSince1970().inSeconds)
    }
}

extension Request {
    fileprivate var loginProviders: [LoginProvider] { path.gate?.plugins.set.loginProviders ?? [] }
}
