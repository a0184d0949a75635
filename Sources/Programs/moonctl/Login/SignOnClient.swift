import Moonraft
import MoonraftAdminWire

/// Talks to the cluster's identity providers, through a member.
struct SignOnClient {
    /// Longer than a member waits for a provider.
    private static let exchangeTimeout = Duration.seconds(15)
    /// RFC 8628, section 3.5.
    private static let slowDownStep = Duration.seconds(5)

    /// It has no credentials.
    let channel: ClusterChannel

    /// - Parameter issuer: nil for the only one.
    func provider(_ issuer: String?) async throws(CommandError) -> Moonraftpb_LoginProvider {
        var response = Moonraftpb_ProvidersResponse()
        do throws(CallError) {
            response = try await channel.call(.loginProviders, Moonraftpb_ProvidersRequest())
        } catch {
            if error.code != .unimplemented { throw CommandError(error, of: .loginProviders) }
        }
        guard !response.providers.isEmpty else {
            throw CommandError(
                .error, "the cluster has no identity provider that people can log in with",
                hint: "Give an issuer of the plugin auth a client_id, or use --user.")
        }
        let matches = response.providers.filter { issuer == nil || $0.issuer == issuer }
        guard matches.count == 1 else {
            let issuers = response.providers.map(\.issuer).joined(separator: ", ")
            throw .badArguments("--issuer must be one of: \(issuers)")
        }
        return matches[0]
    }

    /// Throws if the provider rejects the step.
    func exchange(
        _ step: Moonraftpb_ExchangeRequest.OneOf_Step, at issuer: String
    ) async throws -> Moonraftpb_ExchangeResponse {
        let response = try await send(step, to: issuer)
        guard response.error.isEmpty else { throw CommandError.loginFailed(response.problem) }
        return response
    }

    func renew(_ login: StoredLogin) async throws -> Moonraftpb_ExchangeResponse {
        if login.refreshToken.isEmpty { throw CommandError.loginEnded("the provider has issued no refresh token") }
        let response = try await send(.refreshToken(login.refreshToken), to: login.issuer)
        guard response.error.isEmpty else { throw CommandError.loginEnded(response.problem) }
        return response
    }

    /// Asks for the tokens of a device flow until the user has confirmed its code.
    func poll(_ device: Moonraftpb_ExchangeResponse, at issuer: String) async throws -> Moonraftpb_ExchangeResponse {
        let deadline = ContinuousClock.now + .seconds(device.expiresIn)
        var interval = Duration.seconds(max(device.interval, 1))
        while .now < deadline {
            try await Task.sleep(for: interval)
            do {
                let response = try await send(.deviceCode(device.deviceCode), to: issuer)
                switch response.error {
                case "": return response
                case "authorization_pending": continue
                case "slow_down": interval += Self.slowDownStep
                default: throw CommandError.loginFailed(response.problem)
                }
            } catch let error as CallError where error.isTransient {
                continue
            }
        }
        throw CommandError.loginFailed("the code has expired")
    }

    private func send(
        _ step: Moonraftpb_ExchangeRequest.OneOf_Step, to issuer: String
    ) async throws -> Moonraftpb_ExchangeResponse {
        let request = Moonraftpb_ExchangeRequest.with {
            $0.issuer = issuer
            $0.step = step
        }
        return try await channel.call(.loginExchange, request, timeout: Self.exchangeTimeout)
    }
}

extension Moonraftpb_ExchangeResponse {
    fileprivate var problem: String { errorDescription.isEmpty ? error : "\(error): \(errorDescription)" }
}

extension CommandError {
    static func loginFailed(_ reason: String) -> CommandError {
        CommandError(.badConnection, "the login has failed: \(TerminalText.escaped(reason.utf8))")
    }

    /// The advice is part of the message, because it passes through the library.
    static func loginEnded(_ reason: String) -> CommandError {
        CommandError(.badConnection, "the login has ended (\(TerminalText.escaped(reason.utf8))). Run: moonctl login")
    }
}
