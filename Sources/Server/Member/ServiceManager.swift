import CMoonraftSupport
import Glibc
import Logging
import MoonraftBase
import MoonraftThreads
import Synchronization

/// Reports the node's state to systemd or another service manager (sd_notify(3)). A unit with `Type=notify`, like
/// etcd's units, waits for `ready`.
struct ServiceManager {
    enum State: String {
        case ready = "READY=1"
        case stopping = "STOPPING=1"
    }

    private let socket: String?
    private let logger: Logger

    init(environment: [String: String], logger: Logger) {
        socket = environment["NOTIFY_SOCKET"]
        self.logger = logger
    }

    func report(_ state: State) {
        guard let socket, !socket.isEmpty else { return }
        let code = moonraft_notify(socket, state.rawValue)
        if code != 0 {
            logger.warning(
                "cannot notify the service manager",
                metadata: ["state": "\(state.rawValue)", "socket": "\(socket)", "errno": "\(code)"])
        }
    }
}

/// Blocks signals in all threads that start later and returns them one by one.
struct SignalWaiter {
    /// Other threads send this to end a wait.
    static let wakeUp = SIGUSR1
    /// Waits between checks that a client or a person waits for, and between all others.
    static let shortWait = Duration.milliseconds(20)
    static let longWait = Duration.milliseconds(500)
    /// The same for a response that delays the start.
    private static let responseWait = Duration.milliseconds(2)

    private static let stops = [SIGTERM, SIGINT]

    private var set = sigset_t()

    init(_ signals: [Int32]) {
        sigemptyset(&set)
        for number in signals { sigaddset(&set, number) }
        pthread_sigmask(SIG_BLOCK, &set, nil)
    }

    /// Nil if no signal has arrived. A request to stop comes first.
    func wait(atMost limit: Duration) -> Int32? {
        // The kernel returns the lowest number first, so repeated reloads would put off a stop without end.
        Self.waitForStop(atMost: .zero) ?? Self.wait(for: set, atMost: limit)
    }

    /// Waits for the response of other members before this one has started. A request to stop ends the process at once,
    /// because nothing runs yet that would need a shutdown.
    static func exitingOnStop<Response: Sendable>(
        _ logger: Logger, _ ask: @escaping @Sendable () throws -> Response
    ) throws -> Response {
        let response = Mutex<Result<Response, any Error>?>(nil)
        OwnedThread(name: "lookup") {
            let result = Result { try ask() }
            response.withLock { $0 = result }
        }.detach()
        while waitForStop(atMost: responseWait) == nil {
            if let result = response.withLock({ $0 }) { return try result.get() }
        }
        logger.info("stopped")
        exit(0)
    }

    private static func waitForStop(atMost limit: Duration) -> Int32? {
        var set = sigset_t()
        sigemptyset(&set)
        for number in stops { sigaddset(&set, number) }
        return wait(for: set, atMost: limit)
    }

    private static func wait(for set: sigset_t, atMost limit: Duration) -> Int32? {
        var set = set
        var timeout = timespec(
            tv_sec: Int(limit.wholeSeconds), tv_nsec: Int((limit - .seconds(limit.wholeSeconds)).wholeNanoseconds))
        let number = sigtimedwait(&set, nil, &timeout)
        return number < 0 ? nil : number
    }

    /// Waits for SIGTERM or SIGINT. Another signal ends the wait too.
    func isAskedToStop(within limit: Duration) -> Bool { wait(atMost: limit).map(Self.stops.contains) ?? false }
}
