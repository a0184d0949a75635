import ArgumentParser
import Moonraft
import MoonraftAdminWire

/// `login`: gets tokens from the cluster's identity provider, and stores them for later commands.
struct LoginCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "login", abstract: "Logs in through the cluster's identity provider.",
        discussion: """
            EXAMPLES:
              # For the context in use
              moonctl login
              # With a browser on another machine
              moonctl login --context=prod --flow=device
            """)

    enum Flow: String, CaseIterable, ExpressibleByArgument {
        case browser, device
    }

    @Option(help: "How to log in. (default: device if there is no browser and the provider offers it)") var flow: Flow?
    @Option(help: "The URL of the provider, if the cluster has several.") var issuer: String?
    @Option(help: "The port of the redirect URI http://127.0.0.1:PORT/callback; 0 for any.") var port: UInt16 = 0
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        let session = try Session(self, printing: nil, isAnonymous: true)
        guard let file = session.options.loginFile else { throw CommandError(.error, "HOME is not set") }
        let provider = try await SignOnClient(channel: session.channel).provider(issuer)
        do {
            let login = StoredLogin(issuer: provider.issuer, try await tokens(from: provider, session))
            let user = try await user(of: login, session)
            try await file.save(login)
            session.line("Logged in as \(TerminalText.escaped(user.utf8))")
            if login.refreshToken.isEmpty {
                session.warn("Warning: the provider has issued no refresh token, so this login ends with its token")
            }
        } catch {
            throw CommandError(error)
        }
    }

    private func tokens(
        from provider: Moonraftpb_LoginProvider, _ session: Session
    ) async throws -> Moonraftpb_ExchangeResponse {
        let client = SignOnClient(channel: session.channel)
        switch flow ?? (provider.deviceFlow && !BrowserLogin.hasBrowser ? .device : .browser) {
        case .browser:
            let code = try await BrowserLogin.authorize(at: provider, port: port, session)
            return try await client.exchange(.authorizationCode(code), at: provider.issuer)
        case .device:
            let device = try await client.exchange(.beginDeviceFlow(true), at: provider.issuer)
            let prompt = "Open \(device.verificationUri) and confirm the code \(device.userCode)"
            session.warn(TerminalText.escaped(prompt.utf8))
            return try await client.poll(device, at: provider.issuer)
        }
    }

    /// A token that the cluster rejects must not be stored, because all later commands would fail.
    private func user(of login: StoredLogin, _ session: Session) async throws(CommandError) -> String {
        var options = session.options
        options.credentials = .token(login.idToken)
        do throws(CallError) {
            let caller: Moonraftpb_WhoAmIResponse = try await options.channel(to: session.endpoints).call(
                .whoAmI, Moonraftpb_WhoAmIRequest())
            return caller.user
        } catch {
            guard error.kind == .tokenRejected else { throw CommandError(error, of: .whoAmI) }
            throw .loginFailed("the cluster does not accept the provider's token; the member's log says why")
        }
    }
}

/// `logout`: removes what `login` has stored.
struct LogoutCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "logout", abstract: "Removes the tokens of a login from this machine.",
        discussion: """
            EXAMPLES:
              # For the context in use
              moonctl logout
            """)

    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        let session = try Session(self, printing: nil, isAnonymous: true)
        guard let file = session.options.loginFile, file.exists else { return session.line("Not logged in") }
        try await file.remove()
        session.line("Logged out")
    }
}
