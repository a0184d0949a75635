// Inspection.Diagnose, and its twin for a member without a quorum. SECURITY.md explains what the twin gives away.

import MoonraftAPI
import MoonraftAdminWire
import MoonraftBase
import MoonraftMetrics
import MoonraftModuleKit
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftStateMachine
import MoonraftThreads
import MoonraftWire
import NIOCore
import Synchronization

/// Collects the diagnoses of all members for one request, on its event loop.
struct DiagnosisService {
    /// What the requests of all event loops share.
    final class Shared: Sendable {
        let member: MemberHandle
        let table: CheckTable
        let sessions = EmergencySessions()
        let running = Atomic(0)

        init(_ member: MemberHandle, _ table: CheckTable) {
            self.member = member
            self.table = table
        }
    }

    /// Each one opens a connection to every member.
    private static let maxRunning = 16
    /// Merging reports takes more than linear time on the event loop.
    private static let maxProbeBytes = 64 << 10

    let path: RequestPath
    let shared: Shared
    private var context: LoopContext { path.context }
    private var sessions: EmergencySessions { shared.sessions }

    func diagnose(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        respond(to: request, try decodeMessage(message), session: nil)
    }

    /// - Parameter session: set if the caller has no ordinary login.
    private func respond(to request: Request, _ given: Moonraftpb_DiagnoseRequest, session: String?) {
        guard shared.running.load(ordering: .relaxed) < Self.maxRunning else { return request.reject(.tooManyRequests) }
        guard given.probes.allSatisfy({ $0.encoded.count <= Self.maxProbeBytes }) else {
            return request.reject(RPCStatus(.invalidArgument, "moonraft: a probe is too large"))
        }
        shared.running.add(1, ordering: .relaxed)
        // Without the unknown fields, which could be long.
        let wanted = Moonraftpb_DiagnoseRequest.with {
            $0.historySeconds = given.historySeconds
            $0.bundle = given.bundle
        }
        let asksOthers = !given.ownReport || session != nil
        shared.member.ask(DoctorModule.diagnosis, wanted, for: request, asksOthers: asksOthers) { all in
            shared.running.subtract(1, ordering: .relaxed)
            let reports = all.map { entry in report(entry, given.probes.first { $0.id == entry.id.rawValue }) }
            var response =
                given.ownReport
                ? Moonraftpb_DiagnoseResponse(own: reports[0])
                : Moonraftpb_DiagnoseResponse(reports: reports, table: shared.table)
            // Another member knows newer users, so the password may have been changed.
            let revisions = all.compactMap { $0.value?.member.gauges[Metric.authRevision.name] }
            if session != nil, revisions.contains(where: { $0 > Double(shared.member.store.auth.revision) }) {
                return request.reject(.usersAreOutdated)
            }
            response.header = context.generatedHeader()
            response.time = secondsSince1970()
            response.session = session ?? ""
            if wanted.bundle || session != nil { response.removeKeys() }
            request.respond(response.encoded)
        }
    }

    /// - Parameter probe: what the caller knows about the same member.
    private func report(_ entry: MemberResponse<Moonraftpb_DiagnosisReport>, _ probe: Moonraftpb_ClientProbe?)
        -> Moonraftpb_DiagnosisReport
    {
        var report = entry.value ?? Moonraftpb_DiagnosisReport()
        report.member.responds = entry.responds
        report.member.problem = entry.problem
        if let probe {
            if !entry.responds, probe.hasReport { report = probe.report }
            report.member.clientProblem = probe.problem
        }
        let listed = shared.member.peers.members.first { $0.id == entry.id }
        report.member.id = entry.id.rawValue
        report.member.name = entry.name
        report.member.isLearner = listed?.isLearner ?? false
        report.member.clientUrls = listed?.clientURLs ?? []
        return report
    }

    // MARK: Without a quorum

    func diagnoseInEmergency(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let wanted: Moonraftpb_EmergencyDiagnoseRequest = try decodeMessage(message)
        var request = request
        if wanted.session.isEmpty {
            // The audit has it as a login, without the password.
            let login = Etcdserverpb_AuthenticateRequest.with { $0.name = wanted.name }
            request.trail = login.encoded.withUnsafeBytes { path.gate?.trail(request.call, .authenticate, $0) }
        } else {
            request.trail = trail(of: request.call, inSession: wanted.session)
        }
        request.trail?.describe(nil, [("emergency", .boolean(true))])
        lacksQuorum { isEmergency in
            guard isEmergency else { return request.reject(.hasQuorum) }
            guard wanted.session.isEmpty else {
                guard sessions.proof(of: wanted.session).map(isValid) == true else {
                    return request.reject(.invalidToken)
                }
                return respond(to: request, wanted.request, session: wanted.session)
            }
            checkPassword(of: wanted, request) { result in
                switch result {
                case .success(let proof):
                    let text =
                        "\(wanted.name.debugDescription) at \(request.call.peer) has signed in without a quorum, for diagnostics"
                    shared.member.events.log(.note(.warning, text))
                    respond(to: request, wanted.request, session: sessions.begin(proof))
                case .failure(let status):
                    // The log limits its lines for each name, so a caller must not be able to make names up.
                    let user = path.access.user(AuthName(wanted.name))?.name
                    path.logDenial(request.call, .emergencyDiagnose, user, rule: status.message)
                    request.reject(status)
                }
            }
        }
    }

    /// The audit has each use of a session as a diagnosis by the user who has begun it.
    private func trail(of call: ServerCall, inSession session: String) -> AuditTrail? {
        let empty = UnsafeRawBufferPointer(start: nil, count: 0)
        switch sessions.proof(of: session) {
        case .user(let caller, nil): return path.gate?.trail(call, .diagnose, empty, path.access.user(caller))
        case .user(_, let identity?), .plugins(let identity, _):
            let known = PluginIdentity(
                user: identity.user, roles: identity.roles, peer: "\(call.peer)", source: .plugin)
            return path.gate?.trail(call, .diagnose, empty, known: known)
        case nil: return path.gate?.trail(call, .diagnose, empty, isAllowed: false)
        }
    }

    /// Whether this member can confirm no read, or commit no write. A login needs both.
    private func lacksQuorum(_ body: @escaping (Bool) -> Void) {
        if shared.member.status.serving.level == .nothing { return body(true) }
        if context.isReadable(serializable: false) { return isLogStuck(body) }
        guard shared.member.status.hasLeader else { return body(true) }
        context.whenReadIndexIsApplied(timeout: context.options.leaderWait) { error in
            error == nil || error == .tooManyRequests ? isLogStuck(body) : body(true)
        }
    }

    /// Members whose disks hang still confirm reads.
    private func isLogStuck(_ body: @escaping (Bool) -> Void) {
        let status = shared.member.status
        guard status.hasPendingProposals else { return body(false) }
        let applied = status.appliedIndex
        context.loop.eventLoop.assumeIsolated().scheduleTask(in: context.options.leaderWait) { [loop = context.loop] in
            let isWaiting = status.hasPendingProposals
            loop.batch { body(isWaiting && status.appliedIndex == applied) }
        }
    }

    private func isValid(_ proof: EmergencySessions.Proof) -> Bool {
        let now = timeSince1970().inSeconds
        switch proof {
        case .user(let caller, let identity):
            return path.access.isAuthEnabled && path.access.user(caller)?.permissions.isRoot == true
                && now < identity?.expires ?? .infinity
        case .plugins(let identity, let generation):
            return !path.access.isAuthEnabled && path.gate?.generation == generation
                && now < identity.expires ?? .infinity
        }
    }

    /// Checks with the users or the plugins that this member knows. They may be out of date.
    private func checkPassword(
        of login: Moonraftpb_EmergencyDiagnoseRequest, _ request: Request,
        _ done: @escaping (Result<EmergencySessions.Proof, RPCStatus>) -> Void
    ) {
        let auth = shared.member.store.auth
        let name = AuthName(login.name)
        func asUser(_ caller: Caller, _ identity: PluginIdentity? = nil) -> Result<EmergencySessions.Proof, RPCStatus> {
            let proof = EmergencySessions.Proof.user(caller, identity: identity)
            return isValid(proof) ? .success(proof) : .failure(.permissionDenied)
        }
        func askPlugins(else status: RPCStatus) {
            guard let gate = path.gate, gate.checksCredentials else { return done(.failure(status)) }
            let generation = gate.generation
            let access = path.access
            gate.checkPassword(request.call, user: login.name, password: login.password, trail: request.trail) {
                result in
                gate.decide(for: request.call) {
                    result.flatMap { identity, _ in
                        if auth.isEnabled {
                            return access.user(identifiedAs: identity).flatMap {
                                asUser($0.caller, $0.policyIdentity)
                            }
                        }
                        return gate.mayAdminister(identity, request.call)
                            ? .success(.plugins(identity, generation: generation)) : .failure(.permissionDenied)
                    }
                } then: {
                    done($0)
                }
            }
        }
        guard auth.isEnabled else { return askPlugins(else: .authNotEnabled) }
        shared.member.passwords.check(login.password, of: name, in: auth, for: request.call) { result in
            switch result {
            case .success(true): done(asUser(Caller(user: name, revision: auth.revision)))
            case .success where auth.users[name]?.hasPassword == true: done(.failure(.authenticationFailed))
            case .success: askPlugins(else: .authenticationFailed)
            case .failure(let status): done(.failure(status))
            }
        }
    }
}

extension RPCStatus {
    fileprivate static let usersAreOutdated = RPCStatus(
        .unavailable, "moonraft: another member has newer users than this one; ask that member")
    fileprivate static let hasQuorum = RPCStatus(
        .failedPrecondition, "moonraft: this member has a quorum; log in as usual")
}

/// The sessions of administrators who have signed in without a quorum. They exist on this member only, and no other call knows
/// them. Any thread.
final class EmergencySessions: Sendable {
    /// What has made the user an administrator. A session ends when that changes.
    enum Proof {
        /// - Parameter identity: set if a plugin has identified the user.
        case user(Caller, identity: PluginIdentity? = nil)
        case plugins(PluginIdentity, generation: UInt64)
    }

    /// A further session ends the oldest.
    static let maxSessions = 64
    private static let lifetime = Duration.seconds(3600)

    private let sessions = Mutex<[String: (proof: Proof, until: Instant)]>([:])

    /// - Returns: the token of the new session.
    func begin(_ proof: Proof, now: Instant = .now) -> String {
        let token = String(UInt128.random(in: 0 ... .max), radix: 36)
        sessions.withLock { sessions in
            if sessions.count >= Self.maxSessions, let oldest = sessions.min(by: { $0.value.until < $1.value.until }) {
                sessions[oldest.key] = nil
            }
            sessions[token] = (proof, now + Self.lifetime)
        }
        return token
    }

    /// Nil if the session is unknown or has expired.
    func proof(of token: String, now: Instant = .now) -> Proof? {
        sessions.withLock { $0[token] }.flatMap { $0.until > now ? $0.proof : nil }
    }
}
