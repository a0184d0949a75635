// Runs a node until it receives a signal to stop.

import ArgumentParser
import FoundationEssentials
import Glibc
import Logging
import MoonraftBase
import MoonraftDNS
import MoonraftDisk
import MoonraftLogging
import MoonraftModuleKit
import MoonraftNode
import MoonraftRPC
import MoonraftSettings
import MoonraftStorage
import MoonraftThreads

struct ServeCommand: ParsableCommand {
    static let configuration = CommandConfiguration(commandName: "serve", abstract: "Run a member.")

    /// As in etcd.
    private static let nameWaitSeconds = 30

    @OptionGroup var file: ConfigurationOptions

    @Argument(
        parsing: .allUnrecognized,
        help: ArgumentHelp(
            "Settings as flags, with their defaults:", discussion: Program.settingsHelp, valueName: "settings"),
        completion: .settings)
    var arguments: [String] = []

    /// If the member starts with standard output closed, a file of its own would get that number, and then the lines.
    /// Writes to the placeholder fail.
    private static func reserveStandardDescriptors() {
        for descriptor in STDIN_FILENO...STDERR_FILENO where fcntl(descriptor, F_GETFD) < 0 {
            _ = open("/dev/null", O_RDONLY)
        }
    }

    func run() throws {
        let flags = try file.flags(arguments)
        if flags.wantsHelp { throw CleanExit.helpRequest(self) }
        if flags.wantsVersion {
            // Scripts look for the line that etcd prints, and some read only the first line.
            let lines = [VersionCommand.line, "etcd Version: \(ProductVersion.server)"]
            print((Program.invokedName == "etcd" ? lines.reversed() : lines).joined(separator: "\n"))
            if let notice = DebugBuild.notice { print(notice) }
            return
        }
        Self.reserveStandardDescriptors()
        let loaded = try LoadedConfiguration(flags, names: .system(patience: Self.nameWaitSeconds))
        let settings = loaded.configuration
        try StoredFormats.check(dataDirectory: settings.member.dataDirectory)
        // Block the signals before any thread starts. A thread that does not block them would end the process.
        let signals = SignalWaiter([SIGTERM, SIGINT, SIGHUP, SignalWaiter.wakeUp])
        let output = try LogOutput(outputs: settings.log.outputs)
        let loggedProblems = LoggedProblems()
        let logger = Logger(label: "moonraft") { label in
            let writer = StructuredLogHandler(
                label: label, level: settings.log.level, format: settings.log.format, output: output)
            return MultiplexLogHandler([writer, loggedProblems.handler])
        }
        let membership = ManagedMembership(loaded, logger)
        if let notice = DebugBuild.notice { logger.warning("\(notice)") }
        for warning in loaded.warnings { logger.warning("\(warning)") }
        for note in loaded.notes { logger.info("\(note)") }
        let manager = ServiceManager(environment: ProcessInfo.processInfo.environment, logger: logger)
        signal(SIGPIPE, SIG_IGN)
        RPCServer.raiseDescriptorLimit()
        let eventLogger = EventLogger { [isNamedEtcd = Program.invokedName == "etcd"] line, member in
            if isNamedEtcd || !line.isInEtcdsWords { logger.log(line, member: MemberID(member)) }
        }
        let failure = FailureNotice(Program.modules, logger)

        // End the process at once when there is no safe way to continue. After such an error nothing may be
        // acknowledged, because it may not be durable.
        let fatal: FatalHandler = { message in
            let free = DiskSpace.usage(settings.member.dataDirectory)?.free ?? 0
            eventLogger.finish(atMost: 200)
            logger.critical("stopping", metadata: ["reason": "\(message)", "free_bytes": "\(free)"])
            failure.send(message, isFatal: true)
            _exit(70)
        }
        try PosixDisk().protect(["member", "fixtures", "sinks", "plugin-tests"], in: settings.member.dataDirectory)
        for module in Program.modules { try module.prepareData(loaded, logger) }
        try ForceRequest(loaded, logger).carryOut()
        var watch = ConfigurationWatch(loaded, flags: flags)
        var place = try membership.awaitPlace(&watch, signals) { manager.report(.ready) }
        if var wait = JoinWait(loaded, logger) { place = try wait.run(signals) { manager.report(.ready) } }
        guard let place else { return logger.info("stopped") }
        let running: RunningNode
        do {
            running = try RunningNode(
                place.loaded, formed: place.formed, membership: membership, logger: logger, output: output,
                loggedProblems: loggedProblems,
                eventLogger: eventLogger, failure: failure,
                fatal: fatal)
        } catch {
            failure.send("\(error)", isFatal: false)
            if let error = error as? NodeStartError { try membership.startFailed(error) }
            throw error
        }
        warnOfReaders(settings.member.dataDirectory, logger)
        // A member that its cluster has rejected is about to stop. Start scripts must not treat it as ready.
        // The service manager does not wait for a quorum, so members can be started one after the other.
        if running.eviction == nil { manager.report(.ready) }
        running.endStart()
        let number = supervise(running, &watch, signals)
        // An evicted member has just logged why.
        logger.info("stopping", metadata: number.map { ["signal": "\($0)"] })
        let isManaged = settings.wantedMembers != nil
        if number != nil || !isManaged { manager.report(.stopping) }
        membership.delayStop(of: running, &watch, signals)
        let cause = running.eviction ?? "it received \(number == SIGINT ? "SIGINT" : "SIGTERM")"
        let lineage = try running.stop(because: cause)
        running.drainOutboxes(signals)
        eventLogger.finish(atMost: 1_000)
        if running.eviction != nil, isManaged {
            try membership.memberWasRemoved(from: running.clusterID, lineage: lineage, rejoins: number == nil)
        }
        logger.info("stopped")
        if let reason = running.eviction, !isManaged { throw Evicted(description: reason) }
    }

    /// Does the work of the main thread while the member runs.
    ///
    /// - Returns: the signal that asks the member to stop; nil if it no longer belongs to its cluster.
    private func supervise(_ running: RunningNode, _ watch: inout ConfigurationWatch, _ signals: SignalWaiter) -> Int32?
    {
        var isReady = false
        while running.eviction == nil {
            running.takeOverAddresses()
            if !isReady, running.checkReadiness() {
                isReady = true
                running.announce()
            }
            running.follow(&watch)
            let isSettled = isReady && !running.awaitsAddresses
            switch signals.wait(atMost: isSettled ? SignalWaiter.longWait : SignalWaiter.shortWait) {
            case nil, SignalWaiter.wakeUp: continue
            case SIGHUP: running.reload(&watch)
            case let number?: return number
            }
        }
        return nil
    }

    /// Container platforms often mount volumes with mode 0755 or 0777. As in etcd, this is only a warning.
    private func warnOfReaders(_ dataDirectory: String, _ logger: Logger) {
        // With 0710, a log shipper can reach the files that a sink opens to its group, and nothing else.
        guard let mode = PosixDisk().openPermissions(dataDirectory), mode != 0o710 else { return }
        logger.warning(
            "other users have access to the data directory, which contains keys and credentials; set its mode to 0700",
            metadata: ["data": "\(dataDirectory)", "mode": "0\(String(mode, radix: 8))"])
    }
}

/// This member no longer belongs to its cluster. The process ends with code 1, and so will every later start.
struct Evicted: Error, CustomStringConvertible {
    let description: String
}
