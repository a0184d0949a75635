import Moonraft
import MoonraftAdminWire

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
