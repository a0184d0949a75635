import CMoonraftSupport
import Glibc
import Logging
import MoonraftBase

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
        var stops = sigset_t()
        sigemptyset(&stops)
        for number in Self.stops { sigaddset(&stops, number) }
        return Self.wait(for: stops, atMost: .zero) ?? Self.wait(for: set, atMost: limit)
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
