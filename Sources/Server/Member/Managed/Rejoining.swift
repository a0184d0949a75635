// A member of a cluster with managed membership that cannot go on with its data directory starts its program again in
// the same process, and then waits to join like an empty one. A service manager would take an exit for a failure, and delay
// each further start.

import CMoonraftSupport
import FoundationEssentials
import Glibc
import Logging
import MoonraftBase
import MoonraftDisk
import MoonraftNode
import MoonraftSettings
import MoonraftTOML

/// A data directory that is damaged, or belongs to another member.
struct UnusableDirectory {
    let cluster: UInt64
    let reason: String
}

enum Rejoining {
    /// Tells the next program that the data directory is unusable. No file says so, so that a later start tries it again:
    /// the operator may have fixed it, or attached the right volume.
    private static let variable = "_MOONRAFT_UNUSABLE_DIRECTORY"

    /// The data directory that could not be used, if that is why this program was started again.
    static func takeUnusableDirectory() -> UnusableDirectory? {
        defer { unsetenv(variable) }
        let parts = getenv(variable).map { String(cString: $0).split(separator: " ", maxSplits: 1) } ?? []
        guard parts.count == 2, let cluster = UInt64(parts[0], radix: 16) else { return nil }
        return UnusableDirectory(cluster: cluster, reason: String(parts[1]))
    }

    /// Handles a data directory that could not be opened.
    ///
    /// - Throws: `error`, unless other members can replace the data.
    static func restart(after error: NodeStartError, _ loaded: LoadedConfiguration, _ logger: Logger) throws -> Never {
        guard let wanted = loaded.configuration.wantedMembers, let rejoin = error.rejoin else { throw error }
        if case .unusable = rejoin {
            guard wanted.size > 1 else { throw error }
            logger.error(
                "the data directory cannot be used; this member joins again and keeps the old files",
                metadata: ["reason": "\(error)"])
        }
        try restart(rejoin, loaded, logger)
    }

    static func restart(_ rejoin: NodeStartError.Rejoin, _ loaded: LoadedConfiguration, _ logger: Logger) throws
        -> Never
    {
        try ForceRequest(loaded, logger).useUp()
        switch rejoin {
        case .removed(let cluster, let lineage):
            try RemovedMember.mark(in: loaded.configuration.member.dataDirectory, clusterID: cluster, lineage: lineage)
        case .unusable(let cluster, let reason): setenv(variable, "\(cluster.hexadecimal) \(reason)", 1)
        }
        // LMDB leaves its file open across exec, which would keep the space of the deleted database.
        for descriptor in try PosixDisk().list("/proc/self/fd").compactMap({ Int32($0) }) where descriptor > 2 {
            _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC)
        }
        // Under its own path the process keeps its name. That path is gone after an upgrade of the package.
        let link = "/proc/self/exe"
        for program in [try FileManager.default.destinationOfSymbolicLink(atPath: link), link] {
            execv(program, moonraft_arguments())
        }
        throw ConfigurationError(message: "cannot restart after the removal: \(String(cString: strerror(errno)))")
    }
}
