import Moonraft
import MoonraftAdminWire
import MoonraftCommandKit
import Synchronization

/// Asks a cluster for its diagnosis, also while it has no quorum and nobody can log in.
actor DiagnosisClient {
    /// A member waits up to four seconds for the others.
    private static let minTimeout = Duration.seconds(10)
    /// A member with a quorum checks a password in far less.
    private static let quickLogin = Duration.seconds(2)

    private let options: GlobalOptions
    /// One for each endpoint, because an emergency session is valid on one member only.
    private let channels: [ClusterChannel]
    /// The endpoint that has responded last.
    private var preferred = 0
    /// By endpoint; empty if its member had a quorum.
    private var sessions: [Int: String] = [:]

    init(_ options: GlobalOptions, endpoints: [Endpoint]) {
        self.options = options
        channels = endpoints.map { options.channel(to: [$0]) }
    }

    /// Tries the endpoints in turn. A member without a quorum may only be cut off, so one with a quorum is preferred.
    ///
    /// - Throws: the error of the first one.
    func diagnose(_ request: Moonraftpb_DiagnoseRequest) async throws(CallError) -> Moonraftpb_DiagnoseResponse {
        var errors: [CallError] = []
        var withoutQuorum: Moonraftpb_DiagnoseResponse?
        for index in channels.indices.map({ ($0 + preferred) % channels.count }) {
            do {
                let response = try await diagnose(request, at: index)
                sessions[index] = response.session
                guard response.findings.showNoQuorum else {
                    preferred = index
                    return response
                }
                withoutQuorum = withoutQuorum ?? response
            } catch {
                sessions[index] = nil
                errors.append(error)
            }
        }
        if let withoutQuorum { return withoutQuorum }
        // A member that rejects the user says more than one that is down.
        throw errors.first { !$0.mayLackQuorum } ?? errors[0]
    }

    private func diagnose(_ request: Moonraftpb_DiagnoseRequest, at index: Int) async throws(CallError)
        -> Moonraftpb_DiagnoseResponse
    {
        let channel = channels[index]
        let session = sessions[index] ?? ""
        let timeout = max(options.commandTimeout, Self.minTimeout)
        var emergency = Moonraftpb_EmergencyDiagnoseRequest.with {
            $0.request = request
            $0.session = session
        }
        if !session.isEmpty,
            let response: Moonraftpb_DiagnoseResponse = try? await channel.call(
                .emergencyDiagnose, emergency, timeout: timeout)
        {
            return response
        }
        do throws(CallError) {
            try await channel.token(timeout: Self.quickLogin)
        } catch {
            guard error.mayLackQuorum, error.origin != .connect, error.origin != .tls,
                case .password(let user, let provider)? = options.credentials?.kind
            else { throw error }
            emergency.session = ""
            emergency.name = user
            emergency.password = (try? await provider()) ?? ""
            do throws(CallError) {
                return try await channel.call(.emergencyDiagnose, emergency, timeout: timeout)
            } catch {
                // A cluster without users has nobody to log in.
                if error.reason == .authNotEnabled {
                    return try await channel.call(.diagnose.with { $0.needsToken = false }, request, timeout: timeout)
                }
                // The member has a quorum, and was only slow.
                guard error.code == .failedPrecondition else { throw error }
            }
        }
        return try await channel.call(.diagnose, request, timeout: timeout)
    }
}

extension CallError {
    var mayLackQuorum: Bool { code == .unavailable || code == .deadlineExceeded }
}

/// Polls the diagnosis of a cluster for `top`.
final class DiagnosisProbe: Sendable {
    /// Each poll asks all members.
    private static let shortestInterval = Duration.seconds(1)

    private let result: Mutex<Result<Moonraftpb_DiagnoseResponse, CallError>>

    init(_ first: Moonraftpb_DiagnoseResponse) { result = Mutex(.success(first)) }

    var latest: Result<Moonraftpb_DiagnoseResponse, CallError> { result.withLock { $0 } }

    func follow(_ client: DiagnosisClient, interval: Duration) {
        Task {
            while true {
                try? await Task.sleep(for: max(interval, Self.shortestInterval))
                do throws(CallError) {
                    let response = try await client.diagnose(.init())
                    result.withLock { $0 = .success(response) }
                } catch {
                    result.withLock { $0 = .failure(error) }
                    // Asking again would only fill the member's log with denials.
                    if error.code == .unimplemented || error.code == .permissionDenied { return }
                }
            }
        }
    }
}
