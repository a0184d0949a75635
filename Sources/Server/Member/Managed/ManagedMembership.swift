import Glibc
import Logging
import MoonraftBase
import MoonraftNode
import MoonraftSettings
import MoonraftStateMachine
import MoonraftTOML
import MoonraftText

/// Keeps the place of this process in its cluster, so no operator has to (`cluster.size`). The replica takes the leader's steps
/// towards the wanted members (`Core/Replica/Managed`). This is the rest: it names them, waits for a place among them, and joins
/// again after a removal. The main thread calls it, in this order.
final class ManagedMembership {
    private let logger: Logger
    private let stopWait: Duration
    private let unusable = Rejoining.takeUnusableDirectory()
    private var members: WantedMembersWatch

    /// Called before the process has other threads.
    init(_ loaded: LoadedConfiguration, _ logger: Logger) {
        self.logger = logger
        stopWait = loaded.managed.stopWait
        members = WantedMembersWatch(loaded, logger: logger)
    }

    /// Blocks until the data directory may be opened.
    ///
    /// - Parameter started: tells the service manager that the process is up.
    /// - Returns: nil if a signal asks the process to stop.
    func awaitPlace(_ file: inout ConfigurationWatch, _ signals: SignalWaiter, started: () -> Void) throws
        -> (loaded: LoadedConfiguration, formed: FormedPlace?)?
    {
        guard unusable != nil || WaitingMember.isNeeded(members.loaded.configuration) else {
            return (members.loaded, nil)
        }
        let formed = try WaitingMember(unusable: unusable, logger: logger).run(
            members.loaded, signals, started: started
        ) {
            file.update()
            return members.follow(file, isMember: false) ? members.loaded : nil
        }
        return formed.map { (members.loaded, $0) }
    }

    /// It may start the program again. If it returns, the process ends with the error.
    func startFailed(_ error: NodeStartError) throws { try Rejoining.restart(after: error, members.loaded, logger) }

    /// Called about twice a second while the member runs, and after SIGHUP.
    func follow(_ file: ConfigurationWatch, _ member: RunningNode) {
        let size = members.loaded.managed.size
        _ = members.follow(file, isMember: true)
        guard let wanted = members.loaded.configuration.wantedMembers else { return }
        if wanted.size != size { member.node.setWantedMembers(wanted) }
        ForceRequest(members.loaded, logger).follow(hasLeader: member.hasLeader)
    }

    /// Corrects what the member has taken from its file. It runs under the lock of the settings.
    func amend(_ settings: inout MemberSettings.State) {
        let wanted = members.loaded.configuration.wantedMembers
        let size = MembershipSection.sizeKey
        settings.fileProblem = settings.fileProblem ?? members.problem
        settings.own.reload(from: members.loaded) { wanted == nil ? $0.key == size : $0.scope == .member }
        settings.own.configuration.wantedMembers = wanted
    }

    /// Keeps this member running while the quorum needs it, for `cluster.stop-wait` at most. A signal to stop ends the wait.
    func delayStop(of member: RunningNode, _ file: inout ConfigurationWatch, _ signals: SignalWaiter) {
        let limit = stopWait
        let node = member.node
        let begin = Instant.now
        guard limit > .zero else { return }
        node.announceStop()
        var hasReported = false
        var name = OwnHostName(members.loaded.configuration.peers.advertise)
        while member.eviction == nil, !node.status.mayStop.load(ordering: .relaxed) {
            let waited = Instant.now - begin
            if waited >= limit { return logger.warning("stopping although the quorum needs this member") }
            if !hasReported, waited > node.options.replica.electionTimeout {
                hasReported = true
                logger.info("the quorum needs this member, so it keeps running for cluster.stop-wait at most")
            }
            if name.isGone() {
                return logger.info("the host name of this member no longer exists, so it does not wait")
            }
            if signals.isAskedToStop(within: SignalWaiter.shortWait) { return }
            member.follow(&file)
        }
    }

    /// Called when a member with `wantedMembers` has stopped because its cluster has removed it.
    ///
    /// - Parameter rejoins: false if a signal has asked the process to stop too.
    func memberWasRemoved(from cluster: UInt64, lineage: LineageSummary?, rejoins: Bool) throws {
        if rejoins { try Rejoining.restart(.removed(cluster, lineage: lineage), members.loaded, logger) }
        try RemovedMember.mark(
            in: members.loaded.configuration.member.dataDirectory, clusterID: cluster, lineage: lineage)
    }
}

/// Takes the wanted members from the configuration file as it changes, because nothing in a pod can send a signal.
struct WantedMembersWatch {
    /// The last configuration whose members were accepted.
    private(set) var loaded: LoadedConfiguration
    /// Why those of the file were not.
    private(set) var problem: String?
    private var loadCount = 0
    private let logger: Logger

    init(_ loaded: LoadedConfiguration, logger: Logger) {
        self.loaded = loaded
        self.logger = logger
    }

    /// - Parameter isMember: a member accepts only another size. A file that is half written could name other members.
    /// - Returns: whether `loaded` has changed.
    mutating func follow(_ file: ConfigurationWatch, isMember: Bool) -> Bool {
        guard exchange(&loadCount, with: file.loadCount) != file.loadCount else { return false }
        let old = loaded.configuration
        problem = nil
        if let error = file.error {
            if old.wantedMembers != nil { warn(of: error) }
        } else if old.wantedMembers != nil || file.latest.configuration.wantedMembers != nil {
            do {
                try accept(file.latest, isMember: isMember)
            } catch {
                problem = "The file names other members: \(error)."
                warn(of: error)
            }
        }
        return loaded.configuration != old
    }

    private mutating func accept(_ latest: LoadedConfiguration, isMember: Bool) throws {
        let old = loaded.configuration
        let new = latest.configuration
        guard let before = old.wantedMembers, let after = new.wantedMembers, new.member == old.member,
            new.peers.advertise == old.peers.advertise
        else {
            throw ConfigurationError(
                message: "another identity, or the beginning or end of cluster.size, needs a restart")
        }
        if isMember, !after.differsOnlyInSize(from: before) {
            throw ConfigurationError(message: "only the size can change without a restart")
        }
        loaded = latest
        if after.size != before.size {
            logger.info("the wanted members have changed", metadata: ["size": "\(after.size)"])
        }
    }

    private func warn(of error: any Error) {
        logger.warning("the file has changed, but the wanted members stay", metadata: ["reason": "\(error)"])
    }
}

/// Notices that the host names under which peers reach this member have ended. No member that returns could then find it.
/// On Kubernetes, that tells an uninstallation, which deletes the Service, from a restart of all pods.
struct OwnHostName {
    private static let interval = Duration.seconds(1)
    /// A single answer may come from a name server that has just started.
    private static let maxMisses = 3

    private let hosts: [String]
    private var misses = 0
    private var checkedAt = Instant.now

    init(_ urls: [EndpointURL]) { hosts = urls.filter { !$0.isUnixSocket }.map(\.host) }

    /// Blocks for a lookup, at most once a second.
    mutating func isGone() -> Bool {
        guard !hosts.isEmpty, Instant.now - checkedAt >= Self.interval else { return false }
        misses = hosts.allSatisfy(Self.isUnknown) ? misses + 1 : 0
        checkedAt = .now
        return misses >= Self.maxMisses
    }

    /// False if the name server does not respond.
    private static func isUnknown(_ host: String) -> Bool {
        var addresses: UnsafeMutablePointer<addrinfo>?
        let result = getaddrinfo(host, nil, nil, &addresses)
        if result == 0 { freeaddrinfo(addresses) }
        return result == EAI_NONAME
    }
}
