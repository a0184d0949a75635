import MoonraftFormats

/// The revisions in which keys have ended without the writes of one plugin, since a job has last repaired that.
package struct MissedEnds: Equatable, Sendable {
    package struct End: Equatable, Sendable {
        package var revision: Int64
        /// The lease that has expired; 0 for the key of a lock call that has given up.
        package var lease: Int64
        package var keys: Int
    }

    /// Older ends are only counted.
    package static let maxRecent = 10_000

    package private(set) var count: UInt64 = 0
    /// Oldest first.
    package private(set) var recent: [End] = []

    init() {}

    mutating func add(_ end: End) {
        count &+= 1
        if recent.count == Self.maxRecent { recent.removeFirst() }
        recent.append(end)
    }

    /// What is left after a repair that began at this revision; nil if nothing is.
    ///
    /// - Parameter dropsUnlisted: whether the ends that are only counted go in any case.
    func after(_ revision: Int64, dropsUnlisted: Bool = false) -> MissedEnds? {
        var left = self
        left.recent.removeAll { $0.revision <= revision }
        // If all recent ends are later, it is unknown how many of the older ones are too.
        if dropsUnlisted || left.recent.count < recent.count { left.count = UInt64(left.recent.count) }
        return left.recent.isEmpty ? nil : left
    }

    init(proto: Format_MissedEnds) {
        count = proto.count
        recent = proto.recent.suffix(Self.maxRecent).map {
            End(revision: $0.revision, lease: $0.lease, keys: Int(truncatingIfNeeded: $0.keys))
        }
    }

    func proto(of plugin: String) -> Format_MissedEnds {
        .with {
            $0.plugin = plugin
            $0.count = count
            $0.recent = recent.map { end in
                .with {
                    $0.revision = end.revision
                    $0.lease = end.lease
                    $0.keys = Int64(end.keys)
                }
            }
        }
    }
}
