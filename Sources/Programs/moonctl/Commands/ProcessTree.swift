import FoundationEssentials
import Glibc

/// Finds the processes that another one has started, whatever their groups and sessions.
enum ProcessTree {
    static func children(of process: pid_t) -> [pid_t] {
        let tasks = "/proc/\(process)/task"
        return ((try? FileManager.default.contentsOfDirectory(atPath: tasks)) ?? []).flatMap { task -> [pid_t] in
            guard let file = fopen("\(tasks)/\(task)/children", "re") else { return [] }
            defer { fclose(file) }
            return String(decoding: ChildProcess.readAll(file), as: UTF8.self).split(separator: " ")
                .compactMap { pid_t($0) }.filter { $0 > 0 }
        }
    }

    /// Parents come before their children.
    static func descendants(of process: pid_t) -> [pid_t] {
        children(of: process).flatMap { [$0] + descendants(of: $0) }
    }

    /// Kills a process and its descendants. Each is stopped first, so that it cannot start another one meanwhile.
    static func kill(_ process: pid_t) {
        Glibc.kill(process, SIGSTOP)
        children(of: process).forEach(kill)
        Glibc.kill(process, SIGKILL)
    }
}
