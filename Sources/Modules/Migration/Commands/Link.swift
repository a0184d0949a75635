import Moonraft
import MoonraftAdminWire
import MoonraftCommandKit

/// The two ends of a link, in either direction. It repeats an attempt for as long as its errors are temporary.
struct Link {
    /// Why the link must wait. The next attempt may succeed.
    struct Wait: Error {
        let reason: String

        init(_ reason: String) { self.reason = reason }
    }

    private static let pause = Duration.seconds(1)

    let etcd: Session
    let moonraft: Session
    /// How the flags for etcd begin.
    let prefix: String
    /// What messages call the Moonraft cluster.
    var name = "the new cluster"

    /// Returns when an attempt has returned, or the task is cancelled. The cluster learns of each error.
    func keepTrying(_ status: LinkStatus, _ attempt: () async throws -> Void) async throws(CommandError) {
        defer { status.stop() }
        while !Task.isCancelled {
            do {
                return try await attempt()
            } catch {
                if Task.isCancelled { return }
                let failure = failure(error)
                let reason = failure.message ?? Self.text(error)
                guard Self.isTemporary(error) else {
                    await status.fail(reason)
                    throw failure
                }
                // Once for each reason, because this can take hours.
                if reason != status.state.problem { moonraft.warn("Warning: \(reason); trying again") }
                status.update { $0.problem = reason }
            }
            etcd.channel.leaveMember()
            moonraft.channel.leaveMember()
            try? await Task.sleep(for: Self.pause)
        }
    }

    /// Says which cluster has rejected a call, because both use the same messages.
    func failure(_ error: any Error, status: ExitStatus = .error) -> CommandError {
        let call = error as? CallError
        guard let endpoint = call?.endpoint else {
            let hint =
                "The flags for TLS are --cacert, --cert and --key, and for etcd --\(prefix)-cacert, --\(prefix)-cert and "
                + "--\(prefix)-key."
            return CommandError(status, Self.text(error), hint: call?.origin == .tls ? hint : nil)
        }
        return CommandError(
            status, "\(etcd.endpoints.contains(endpoint) ? "etcd" : name) at \(endpoint): \(Self.text(error))")
    }

    static func isTemporary(_ error: any Error) -> Bool {
        switch error {
        case let error as CallError: error.isTransient && error.origin != .tls
        case let error as SourceChanges.Ended: error.isTemporary
        default: error is Wait
        }
    }

    static func text(_ error: any Error) -> String {
        switch error {
        case let error as CallError: error.clientText
        case let error as SourceChanges.Ended: error.reason
        case let error as LinkStop: error.reason
        case let error as Wait: error.reason
        default: "\(error)"
        }
    }
}

extension ClusterChannel.Options {
    /// A migration repeats its calls itself, because it must first find out how far it has come.
    static func once(_ timeout: Duration?) -> Self {
        var options = Self(timeout: timeout)
        options.retries = false
        return options
    }

    /// Makes Moonraft ignore a request that arrives when its link no longer has this run.
    func during(_ run: UInt64?) -> Self {
        var options = self
        if let run { options.headers.append(("moonraft-link-run", "\(run)")) }
        return options
    }
}

extension CallError {
    /// gRPC rejects a request that is far beyond the server's limit, and the server itself one that is just beyond it.
    var isTooLarge: Bool { reason == .messageTooLarge || message.hasSuffix("request is too large") }
}

/// Why a link cannot continue, in either direction. Another attempt would not help.
struct LinkStop: Error {
    let reason: String

    init(_ reason: String) { self.reason = reason }

    /// - Parameter sign: what shows that the copy has another history than etcd.
    init(restored sign: String) {
        self.init(
            "\(sign). Was etcd restored from a backup? The copy keeps its data, which may include writes that etcd has "
                + "lost. To follow this etcd, start again with an empty data directory")
    }
}

/// `migrate --abandon`: tells the cluster that no link is expected any more.
struct AbandonedLink {
    let session: Session

    /// - Parameter opensCopy: whether a cluster that is a copy of etcd accepts writes afterwards.
    func end(opensCopy: Bool) async throws {
        let position = ImportTarget(session.channel, source: 0)
        try await position.ask()
        let isCopy = position.currentSource != 0
        if isCopy, opensCopy, !position.isComplete {
            throw LinkStop("this copy of etcd is incomplete, so it cannot be opened")
        }
        let earlier = try await LinkStatus.call(session.channel, .init()).state
        if earlier.direction != .none {
            try await LinkStatus(session.channel, .none).send(replacing: earlier.run)
        }
        switch earlier.direction {
        case .toEtcd:
            session.line(
                "the link has ended. etcd stays closed to clients, and is no longer current: stop it, and delete its data"
            )
        case .fromEtcd: session.line("the link has ended")
        default: session.line("there is no link")
        }
        guard isCopy else { return }
        guard opensCopy else {
            return session.line(
                "this cluster is a copy of etcd, and rejects writes. If etcd is lost, add --force to open it")
        }
        let target = ImportTarget(session.channel, source: position.currentSource)
        try await target.begin()
        guard target.isComplete else {
            throw LinkStop("a link has just changed this copy; run the command again")
        }
        let revision = target.last.main
        try await target.finish()
        session.line(
            "this cluster accepts writes, from revision \(revision + 1) on. Later writes to etcd are not in it")
        session.warn("Warning: etcd has not been fenced. Keep it stopped, or both sides accept writes")
    }
}
