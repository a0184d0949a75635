import CMoonraftSupport
import FoundationEssentials
import Glibc
import Moonraft
import MoonraftCommandKit
import NIOPosix

/// Keeps the member of a trial running, as a child that ends with this process.
struct TrialMember: Sendable {
    /// How many runs in a row may end within `steadyTime`. The first ones can meet the member of a trial that was just killed.
    private static let maxShortRuns = 5
    private static let steadyTime = Duration.seconds(60)
    private static let restartPause = Duration.milliseconds(500)
    /// The member uploads its last changes to the archive when it stops.
    private static let maxStopTime = Duration.seconds(30)
    private static let shownLogLines = 3
    /// The child ends with the thread that has started it.
    private static let thread = {
        let pool = NIOThreadPool(numberOfThreads: 1)
        pool.start()
        return pool
    }()

    let program: String
    let directory: TrialDirectory
    let session: Session

    /// Stops the member when the task is cancelled.
    @Sendable func run() async throws {
        let log = try directory.open(directory.log)
        defer { close(log) }
        var shortRuns = 0
        while true {
            let begin = ContinuousClock.now
            let reason = await wait(for: try await start(log))
            try Task.checkCancellation()
            shortRuns = .now - begin < Self.steadyTime ? shortRuns + 1 : 0
            guard shortRuns < Self.maxShortRuns else {
                throw CommandError(
                    .error, "the member of the trial keeps failing (\(reason)). The end of \(directory.log):",
                    hint: endOfLog)
            }
            // An error in the settings needs only the message above.
            if !reason.hasPrefix("exit") || shortRuns == 0 {
                session.warn("Warning: the member of the trial has ended (\(reason)); starting it again")
            }
            try await Task.sleep(for: Self.restartPause)
        }
    }

    private func start(_ log: Int32) async throws -> pid_t {
        let process = try await Self.thread.runIfActive {
            let texts: [String] = [program, "--config", directory.configuration]
            let words = texts.map { strdup($0) } + [nil]
            defer { for word in words { free(word) } }
            return moonraft_spawn_dependent(words, log)
        }
        guard process > 0 else {
            throw CommandError(.error, "cannot start \(program): \(String(cString: strerror(-process)))")
        }
        return process
    }

    /// Returns how the process has ended.
    private func wait(for process: pid_t) async -> String {
        var status: Int32 = 0
        var deadline: ContinuousClock.Instant?
        while waitpid(process, &status, WNOHANG) == 0 {
            if Task.isCancelled, deadline == nil {
                kill(process, SIGTERM)
                deadline = .now + Self.maxStopTime
            }
            if let deadline, deadline < .now { kill(process, SIGKILL) }
            await withoutCancellation { try? await Task.sleep(for: .milliseconds(100)) }
        }
        return ChildProcess.failure(ofWaitStatus: status)?.reason ?? "it was told to stop"
    }

    private var endOfLog: String {
        let text = String(decoding: FileManager.default.contents(atPath: directory.log) ?? Data(), as: UTF8.self)
        var lines: [Substring] = []
        for line in text.split(separator: "\n").suffix(Self.shownLogLines) where !lines.contains(line) {
            lines.append(line)
        }
        return lines.joined(separator: "\n")
    }
}

/// The files of a trial. Only its owner can enter the directory, because the copy has all secrets of etcd.
struct TrialDirectory {
    static let standardPath = "moonraft-trial"

    let path: String

    var configuration: String { path + "/moonraft.toml" }
    var socket: String { path + "/admin.sock" }
    var clientSocket: String { path + "/client.sock" }
    var log: String { path + "/member.log" }
    /// It marks the directory as that of a trial, and is locked while the trial runs.
    private var lockFile: String { path + "/trial.lock" }
    private var noUsersFile: String { path + "/no-users" }
    private var protectedFile: String { path + "/protected" }

    /// Whether it may have a copy of an etcd that does not let everybody connect.
    var isProtected: Bool { access(protectedFile, F_OK) == 0 }

    func protect() throws(CommandError) { try write("", to: protectedFile) }

    /// Whether it may have a copy that needs no login.
    var lacksUsers: Bool { access(noUsersFile, F_OK) == 0 }

    func note(hasUsers: Bool) throws(CommandError) {
        if hasUsers { unlink(noUsersFile) } else { try write("", to: noUsersFile) }
    }

    var isInUse: Bool {
        let file = moonraft_open(lockFile, O_RDONLY, 0)
        guard file >= 0 else { return false }
        defer { close(file) }
        return flock(file, LOCK_SH | LOCK_NB) != 0
    }

    /// Creates the directory if necessary.
    ///
    /// - Returns: a file that keeps other trials out until it is closed.
    func lock() throws(CommandError) -> Int32 {
        try? FileManager.default.createDirectory(
            atPath: path, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
        let names = (try? FileManager.default.contentsOfDirectory(atPath: path)) ?? []
        // A typing error must not make a trial of a real member's directory.
        guard names.allSatisfy({ $0 == "lost+found" }) || access(lockFile, F_OK) == 0 else {
            throw CommandError(.error, "\(path) has other files than those of a trial; name another --data-dir")
        }
        guard chmod(path, 0o700) == 0 else { throw failure(path) }
        let file = try open(lockFile)
        guard flock(file, LOCK_EX | LOCK_NB) == 0 else {
            close(file)
            throw CommandError(.error, "another trial runs in \(path)")
        }
        return file
    }

    /// Opens a file for appending, and empties it.
    func open(_ name: String) throws(CommandError) -> Int32 {
        let file = moonraft_open(name, O_WRONLY | O_CREAT | O_TRUNC | O_APPEND, 0o600)
        guard file >= 0 else { throw failure(name) }
        return file
    }

    func write(_ text: String, to name: String) throws(CommandError) {
        let file = try open(name)
        defer { close(file) }
        guard Output.write(Array(text.utf8), file) else { throw failure(name) }
    }

    /// The port of the last run if that is free. Otherwise the system chooses one, so it is none that an etcd would want.
    func port() throws(CommandError) -> UInt16 {
        let name = path + "/port"
        let last = (try? String(contentsOfFile: name, encoding: .utf8)).flatMap { UInt16($0) }
        guard let port = last.flatMap(Self.probe) ?? Self.probe(0) else { throw failure("a port of 127.0.0.1") }
        try write("\(port)", to: name)
        return port
    }

    /// Binds a port of the loopback interface for a moment; 0 for any.
    private static func probe(_ port: UInt16) -> UInt16? {
        let file = Glibc.socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        defer { close(file) }
        var isOn: Int32 = 1
        setsockopt(file, SOL_SOCKET, SO_REUSEADDR, &isOn, socklen_t(MemoryLayout<Int32>.size))
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = port.bigEndian
        address.sin_addr.s_addr = INADDR_LOOPBACK.bigEndian
        var size = socklen_t(MemoryLayout<sockaddr_in>.size)
        let isBound = withUnsafeMutablePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                bind(file, $0, size) == 0 && getsockname(file, $0, &size) == 0
            }
        }
        return isBound ? UInt16(bigEndian: address.sin_port) : nil
    }

    private func failure(_ name: String) -> CommandError {
        CommandError(.error, "cannot use \(name): \(String(cString: strerror(errno)))")
    }
}
