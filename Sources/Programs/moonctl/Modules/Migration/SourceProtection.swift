import Moonraft

/// What keeps strangers from etcd, apart from its users. A copy gets the users, but none of this.
extension Session {
    private static let probeTimeout = Duration.seconds(3)

    /// Whether this client gets in by a certificate, or by the permissions of a socket.
    var needsAdmission: Bool {
        endpoints.contains { endpoint in
            guard case .tcp = endpoint.address else { return true }
            return options.tls?.identity != nil && endpoint.usesTLS(hasOptions: true)
        }
    }

    /// An address of this cluster that lets in clients without a certificate; nil if there is none.
    func openEndpoint() async throws(CommandError) -> Endpoint? {
        var anonymous = TLSOptions()
        // The probe has no secret to lose.
        anonymous.insecureSkipVerify = true
        for endpoint in try await endpoints + endpoints(cluster: true) {
            guard case .tcp = endpoint.address else { continue }
            guard endpoint.usesTLS(hasOptions: options.tls != nil) else { return endpoint }
            let probe = HTTPExchange(endpoint, tls: anonymous)
            if (try? await probe.send("GET", "/version", timeout: Self.probeTimeout)) != nil { return endpoint }
        }
        return nil
    }
}
