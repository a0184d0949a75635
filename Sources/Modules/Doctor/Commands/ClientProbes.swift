import Moonraft
import MoonraftAdminWire
import MoonraftCommandKit

/// Uses every member as a client does: it connects to its advertised URLs, logs in, and asks for its own report.
struct ClientProbes {
    typealias Outcome = Result<Moonraftpb_DiagnoseResponse, CallError>

    /// Of each member.
    private static let maxURLs = 4

    let diagnosis: Moonraftpb_DiagnoseResponse
    /// By URL.
    var outcomes: [String: Outcome] = [:]
    /// By URL: why a member that has given its report neither to the others nor to the caller says that it is not ready.
    var failedChecks: [String: String] = [:]
    /// One for each member that could only have been tried with less protection than the user's endpoints have.
    private(set) var notes: [String] = []

    /// The URLs to try. The user's endpoints may be the only way to a member that is cut off.
    func targets(given: [Endpoint], hasTLSOptions: Bool, hasCredentials: Bool) -> Set<Endpoint> {
        let advertised = diagnosis.members.flatMap { $0.clientUrls.prefix(Self.maxURLs) }.compactMap {
            try? Endpoint($0)
        }
        // A member list must not make a client send its credentials in plain text.
        let needsTLS = given.contains { $0.usesTLS(hasOptions: hasTLSOptions) }
        // Nor may they leave a machine on which the user has kept them, perhaps with a tunnel.
        let staysLocal = hasCredentials && given.allSatisfy(\.isLocal)
        let safe = advertised.filter { url in
            url.usesTLS(hasOptions: hasTLSOptions) || (!needsTLS && (url.isLocal || !staysLocal))
        }
        return Set(diagnosis.members.allSatisfy(\.responds) ? safe : safe + given)
    }

    mutating func run(_ options: GlobalOptions, given: [Endpoint]) async {
        // The admin socket needs no credentials. The client ports would count the probes as a misconfigured client.
        let usesSockets = given.allSatisfy { if case .unix = $0.address { true } else { false } }
        if usesSockets, options.credentials == nil, options.tls == nil { return }
        let targets = targets(
            given: given, hasTLSOptions: options.tls != nil, hasCredentials: options.credentials != nil)
        let tried = Set(targets.map(\.description))
        notes = diagnosis.members.filter { tried.isDisjoint(with: $0.clientUrls) }.compactMap { member in
            member.clientUrls.first { $0.hasPrefix("http:") }.map {
                "\($0) of \(member.name) was not tried, because it has no TLS. To try it, use it as the endpoint."
            }
        }
        outcomes = await withTaskGroup(of: (String, Outcome).self) { group in
            for target in targets { group.addTask { (target.description, await Self.ask(target, options)) } }
            return await group.reduce(into: [:]) { $0[$1.0] = $1.1 }
        }
        // A member that is cut off may not know the caller, or cannot check its token. This page needs no login.
        let silent = diagnosis.members.filter { !$0.responds }.flatMap(\.clientUrls)
        for target in targets where silent.contains(target.description) {
            guard case .failure(let error)? = outcomes[target.description], error.origin == .sent else { continue }
            let page = try? await HTTPExchange(target, tls: options.tls).send(
                "GET", "/readyz", timeout: options.dialTimeout)
            failedChecks[target.description] = page?.failedChecks.first
        }
    }

    private static func ask(_ endpoint: Endpoint, _ options: GlobalOptions) async -> Outcome {
        do throws(CallError) {
            return .success(
                try await DiagnosisClient(options, endpoints: [endpoint]).diagnose(.with { $0.ownReport = true }))
        } catch {
            return .failure(error)
        }
    }

    /// Empty if the probes add nothing to the diagnosis.
    var results: [Moonraftpb_ClientProbe] {
        let probes = diagnosis.members.compactMap(probe)
        return probes.contains { !$0.problem.isEmpty || $0.hasReport } ? probes : []
    }

    private func probe(of member: Moonraftpb_MemberDiagnosis) -> Moonraftpb_ClientProbe? {
        var probe = Moonraftpb_ClientProbe.with { $0.id = member.id }
        if let check = member.clientUrls.compactMap({ failedChecks[$0] }).first {
            probe.report.member.responds = true
            probe.report.member.problem = "it is not ready: \(check)"
        }
        for case .success(let response) in outcomes.values where !member.responds && response.hasOwnReport {
            let sender = (response.header.clusterID, response.header.memberID)
            if sender == (diagnosis.header.clusterID, member.id) { probe.report = response.ownReport }
        }
        let tried = member.clientUrls.compactMap { url in outcomes[url].map { (url, $0) } }
        let problems = tried.compactMap { url, outcome in
            problem(outcome, of: member).map { $0.contains(url) ? $0 : "\(url): \($0)" }
        }
        // Further URLs are often meant for other networks.
        if problems.count == tried.count { probe.problem = problems.joined(separator: "; ") }
        return tried.isEmpty && !probe.hasReport ? nil : probe
    }

    private func problem(_ outcome: Outcome, of member: Moonraftpb_MemberDiagnosis) -> String? {
        switch outcome {
        case .success(let response):
            if response.header.clusterID != diagnosis.header.clusterID { return "another cluster responds there" }
            if response.header.memberID == member.id { return nil }
            let other = diagnosis.members.first { $0.id == response.header.memberID }
            // All members may advertise one load balancer.
            let isBalanced = other?.clientUrls == member.clientUrls
            return isBalanced ? nil : "\(other?.name ?? "another member") responds there"
        case .failure(let error):
            // A denial shows that the member serves. The caller may be an administrator only on its own machine.
            let isDenial = error.kind == .tokenRejected || (error.kind == .rejected && !error.mayLackQuorum)
            return isDenial && error.reason != .authenticationFailed ? nil : error.clientText
        }
    }
}

extension Endpoint {
    fileprivate var isLocal: Bool {
        guard case .tcp(let host, _) = address else { return true }
        return host == "localhost" || host == "::1" || host.wholeMatch(of: #/127(?:\.[0-9]+){3}/#) != nil
    }
}
