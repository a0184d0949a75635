import MoonraftAdminWire
import MoonraftBase
import MoonraftPluginRuntime
import MoonraftText

/// One request to a provider, and the meaning of its response (RFC 6749, 7636 and 8628).
///
/// Anybody can cause such a request, and it carries the cluster's client secret. So the caller chooses neither the URL nor
/// the fields, and gets no access token.
struct OAuthExchange: Sendable {
    /// RFC 7636, section 4.1. Without a verifier, a stolen code would be enough.
    private static let verifierBytes = 43...128
    /// RFC 8628, section 3.2.
    private static let defaultPollSeconds = 5.0

    let url: String
    let headers: [String]
    let body: String
    private let step: Moonraftpb_ExchangeRequest.OneOf_Step

    init(_ step: Moonraftpb_ExchangeRequest.OneOf_Step, at provider: LoginProvider) throws(RPCStatus) {
        guard var url = provider.endpoints?.token else {
            throw .provider("has not been discovered; see the member's log")
        }
        var form = [("client_id", provider.client.id)]
        switch step {
        case .authorizationCode(let grant):
            guard Self.verifierBytes.contains(grant.codeVerifier.utf8.count) else {
                throw RPCStatus(.invalidArgument, "moonraft: a code verifier has 43 to 128 characters")
            }
            form += [
                ("grant_type", "authorization_code"), ("code", grant.code), ("code_verifier", grant.codeVerifier),
                ("redirect_uri", grant.redirectUri),
            ]
        case .refreshToken(let token): form += [("grant_type", "refresh_token"), ("refresh_token", token)]
        case .beginDeviceFlow:
            guard let endpoint = provider.endpoints?.deviceAuthorization else {
                throw .provider("has no device flow", code: .failedPrecondition)
            }
            url = endpoint
            form.append(("scope", provider.scope))
        case .deviceCode(let code):
            form += [("grant_type", "urn:ietf:params:oauth:grant-type:device_code"), ("device_code", code)]
        }
        var headers = ["Content-Type: application/x-www-form-urlencoded", "Accept: application/json"]
        if let secret = provider.client.secret {
            let pair = Percent.encodeComponent(provider.client.id) + ":" + Percent.encodeComponent(secret)
            headers.append("Authorization: Basic " + Base64.encode(Array(pair.utf8)))
        }
        self.url = url
        self.headers = headers
        self.step = step
        body = encodeForm(form)
    }

    /// - Parameter now: seconds since 1970.
    /// - Throws: UNAVAILABLE unless the provider has decided, so that clients keep their login through an outage.
    func response(status: Int, body: [UInt8], now: Double) throws(RPCStatus) -> Moonraftpb_ExchangeResponse {
        let json = try? JSONValue.parse(body)
        if let code = json?["error"]?.string, !code.isEmpty, status < 500, status != 429 || code == "slow_down" {
            return Self.rejection(code, json?["error_description"]?.string ?? "")
        }
        guard status == 200, let json else { throw .provider("has sent an unusable response with status \(status)") }
        if case .beginDeviceFlow = step { return try Self.device(json) }

        // The `authn` hooks verify the token when the client uses it.
        let token = json["id_token"]?.string ?? ""
        let payload = token.split(separator: ".").dropFirst().first.flatMap { Base64URL.decode($0.utf8) }
        guard let claims = try? JSONValue.parse(payload ?? []), let expires = claims["exp"]?.number else {
            return Self.rejection("invalid_token", "the provider has issued no ID token")
        }
        if case .authorizationCode(let grant) = step, claims["nonce"]?.string != grant.nonce {
            return Self.rejection("invalid_token", "the ID token belongs to another login")
        }
        return .with {
            $0.idToken = token
            $0.refreshToken = json["refresh_token"]?.string ?? ""
            $0.expiresIn = Self.clamped(expires - now)
        }
    }

    private static func device(_ json: JSONValue) throws(RPCStatus) -> Moonraftpb_ExchangeResponse {
        // The last name is Google's.
        let addresses = ["verification_uri_complete", "verification_uri", "verification_url"]
        guard let deviceCode = json["device_code"]?.string, let userCode = json["user_code"]?.string,
            let address = addresses.compactMap({ json[$0]?.string }).first, let lifetime = json["expires_in"]?.number
        else { throw .provider("has sent an incomplete device code") }
        return .with {
            $0.deviceCode = deviceCode
            $0.userCode = userCode
            $0.verificationUri = address
            $0.expiresIn = clamped(lifetime)
            $0.interval = clamped(json["interval"]?.number ?? defaultPollSeconds)
        }
    }

    private static func rejection(_ code: String, _ description: String) -> Moonraftpb_ExchangeResponse {
        .with {
            $0.error = code
            $0.errorDescription = description
        }
    }

    private static func clamped(_ seconds: Double) -> UInt32 {
        seconds > 0 ? UInt32(min(seconds, Double(UInt32.max))) : 0
    }
}

extension LoginProvider {
    fileprivate var scope: String { client.scopes.joined(separator: " ") }

    /// What everybody may know.
    var message: Moonraftpb_LoginProvider {
        let query = encodeForm([
            ("response_type", "code"), ("client_id", client.id), ("scope", scope), ("code_challenge_method", "S256"),
        ])
        var message = Moonraftpb_LoginProvider()
        message.issuer = issuer.url
        message.deviceFlow = endpoints?.deviceAuthorization != nil
        if let url = endpoints?.authorization {
            message.authorizationURL = url + (url.contains("?") ? "&" : "?") + query
        }
        return message
    }
}

extension RPCStatus {
    static func provider(_ problem: String, code: RPCCode = .unavailable) -> RPCStatus {
        RPCStatus(code, "moonraft: the identity provider \(problem)")
    }
}

private func encodeForm(_ fields: [(String, String)]) -> String {
    fields.map { "\($0)=\(Percent.encodeComponent($1))" }.joined(separator: "&")
}
