import Moonraft
import Subprocess
import Synchronization

#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

#if canImport(System)
    import System
#else
    import SystemPackage
#endif

#if canImport(Darwin)
    import Darwin
#elseif canImport(Glibc)
    import Glibc
#else
    import Musl
#endif

/// One process of a ``TestCluster``. It keeps its data and its ports when it is stopped and started.
public final class TestMember: Sendable {
    private struct Process {
        /// Nil if the process could not be created.
        let id = OneShot<pid_t?>()
        /// How it has ended.
        let end = OneShot<String>()
        var isFrozen = false
    }

    /// How much of the log an error quotes.
    private static let quotedLogBytes = 2000

    /// Its name in the member list.
    public let name: String
    /// Where clients reach it.
    public let endpoint: Endpoint
    /// Where other members reach it.
    public let peerURL: String
    /// A test may change its files while the member is stopped.
    public let dataDirectory: String
    /// A client for this member only.
    public let client: MoonraftClient
    /// The same with a short timeout, to ask how the member is.
    private let probe: MoonraftClient
    private let command: [String]
    private let logPath: String
    private let process = Mutex<Process?>(nil)

    init(
        name: String, endpoint: Endpoint, peerURL: String, in directory: String, command: [String],
        _ options: TestCluster.Options
    ) throws {
        self.name = name
        self.endpoint = endpoint
        self.peerURL = peerURL
        self.command = command
        dataDirectory = "\(directory)/\(name)"
        logPath = "\(directory)/\(name).log"
        var configuration = ClientConfiguration(
            endpoints: [endpoint], credentials: options.credentials, tls: options.tls)
        client = try MoonraftClient(configuration: configuration)
        configuration.requestTimeout = .seconds(2)
        configuration.waitsForConnection = false
        probe = try MoonraftClient(configuration: configuration)
    }

    /// Everything that the member has printed.
    public var log: String { String(decoding: FileManager.default.contents(atPath: logPath) ?? Data(), as: UTF8.self) }

    /// Whether the process exists. It may be frozen.
    public var isRunning: Bool { process.withLock { $0 != nil && $0?.end.value == nil } }

    var isLeader: Bool {
        get async {
            guard isRunning, process.withLock({ $0?.isFrozen }) == false else { return false }
            return (try? await probe.maintenance.status())?.isLeader == true
        }
    }

    /// Starts the process, unless it is running.
    ///
    /// - Parameter waitsUntilReady: whether to return only when the member serves reads. That needs a majority, so pass
    ///   false for the first members of a cluster that is down.
    public func start(waitsUntilReady: Bool = true) async throws {
        let (current, isNew) = process.withLock { current in
            if let current, current.end.value == nil { return (current, false) }
            let new = Process()
            current = new
            return (new, true)
        }
        // Not a child task, because the process outlives this call. The cluster's scope ends it.
        if isNew { Task { await run(current) } }
        await current.id.wait()
        let deadline = ContinuousClock.now + TestCluster.startTimeout
        while waitsUntilReady {
            var problem: String
            do {
                _ = try await probe.count(.key("health"))
                return
            } catch let error as MoonraftError {
                guard error.code == .unavailable else { if error.code == .tls { throw error } else { return } }
                problem = error.message
            } catch is PolicyRejection {
                return
            }
            if let end = await current.end.wait(until: .now + .milliseconds(20)) {
                problem = end
            } else if .now < deadline {
                continue
            }
            throw TestClusterError("\(name) has not started: \(problem)\n\(log.suffix(Self.quotedLogBytes))")
        }
    }

    /// Ends the process as an operator would, with SIGTERM, and waits for it.
    public func stop() async {
        await thaw()
        await signal(SIGTERM)?.end.wait(until: .now + TestCluster.startTimeout)
        await kill()
    }

    /// Ends the process as a crash would, with SIGKILL, and waits for it.
    public func kill() async {
        // Also in a cancelled test, so that no process is left behind.
        await Task { _ = await signal(SIGKILL)?.end.wait() }.value
    }

    /// Pauses the process. Its connections stay open and silent, as if its machine hung.
    public func freeze() async {
        process.withLock { $0?.isFrozen = true }
        guard let current = await signal(SIGSTOP), let id = await current.id.wait() ?? nil else { return }
        // Its threads can still respond until all of them have stopped.
        while current.end.value == nil, !hasStopped(id), !Task.isCancelled {
            try? await Task.sleep(for: .milliseconds(1))
        }
    }

    /// Lets a frozen process continue.
    public func thaw() async {
        await signal(SIGCONT)
        process.withLock { $0?.isFrozen = false }
    }

    @discardableResult
    private func signal(_ number: Int32) async -> Process? {
        guard let current = process.withLock({ $0 }), let id = await current.id.wait() ?? nil else { return nil }
        if current.end.value == nil { sendSignal(id, number) }
        return current
    }

    private func run(_ process: Process) async {
        do {
            let log = try FileDescriptor.open(
                logPath, .writeOnly, options: [.create, .append, .closeOnExec], permissions: .ownerReadWrite)
            defer { try? log.close() }
            // Servers take settings from their variables, and etcd rejects those that repeat a flag.
            let inherited = ProcessInfo.processInfo.environment.keys.filter {
                $0.hasPrefix("ETCD_") || $0.hasPrefix("MOONRAFT_")
            }
            let result = try await Subprocess.run(
                .path(FilePath(command[0])), arguments: Arguments(Array(command.dropFirst())),
                environment: .inherit.updating(
                    Dictionary(uniqueKeysWithValues: inherited.map { (.init(stringLiteral: $0), nil) })),
                input: .none, output: .fileDescriptor(log, closeAfterSpawningProcess: false),
                error: .fileDescriptor(log, closeAfterSpawningProcess: false)
            ) { process.id.resolve($0.processIdentifier.value) }
            process.end.resolve("\(result.terminationStatus)")
        } catch {
            process.end.resolve("\(error)")
            process.id.resolve(nil)
        }
    }
}

/// Outside the class, whose method has the same name as the system call.
private func sendSignal(_ process: pid_t, _ number: Int32) { kill(process, number) }

/// Whether a child process has stopped or ended. It leaves that state for others to collect.
private func hasStopped(_ id: pid_t) -> Bool {
    var info = siginfo_t()
    return waitid(P_PID, id_t(id), &info, WSTOPPED | WEXITED | WNOHANG | WNOWAIT) != 0 || info.si_signo != 0
}
