// When revisions were written, as far as this member has seen it.
//
//   moonraft times 1 CLUSTER
//   REVISION FIRST LAST
//   …
//
// The replicated `RevisionTimes` lack revisions from before the cluster had that table. So each member notes once a second which
// revision is the newest. FIRST and LAST are the times, in seconds since 1970, at which REVISION was noted first and last. A
// revision was therefore written between LAST of the row before and FIRST of the first row that is not older.

import MoonraftBase
import MoonraftPluginSinks
import Synchronization

/// The newest revision by time. Older rows are sparser.
package final class WriteTimes: Sendable {
    private struct Row {
        var revision: Int64
        var first: Double
        var last: Double
    }

    /// No sink can have this name, because it starts with a dot.
    private static let name = ".times"
    private static let maxBytes = 1 << 20
    /// Rows are thinned out when there are this many.
    static let maxRows = 2048
    /// Adjacent rows are at most this fraction of their age apart.
    private static let resolution = 1.0 / 32
    /// How often the file is written while no revisions are added.
    private static let idlePause = 60.0

    private struct State {
        var rows: [Row] = []
        var savedRevision: Int64 = 0
        var savedAt = -Double.infinity
    }

    private let state = Mutex(State())
    private let file: AtomicFile
    private let clusterID: UInt64

    package init(directory: String, clusterID: UInt64) {
        file = AtomicFile(directory: directory, name: Self.name)
        self.clusterID = clusterID
    }

    /// Reads the file. A file of another cluster is ignored. If the file is corrupt, the rows before the corruption are
    /// used: these times do not justify stopping a node, and a power failure may have torn the file.
    ///
    /// - Throws: why the file cannot be read.
    package func load() throws(SinkError) {
        guard let text = try file.read(maximum: Self.maxBytes) else { return }
        var lines = text.split(separator: "\n")[...]
        guard lines.popFirst() == header[...] else { return }
        var rows: [Row] = []
        for line in lines {
            let parts = line.split(separator: " ")
            guard parts.count == 3, let revision = Int64(parts[0]), let first = Double(parts[1]),
                let last = Double(parts[2]), first <= last,
                rows.last.map({ $0.revision < revision && $0.last <= first }) ?? true
            else { break }
            rows.append(Row(revision: revision, first: first, last: last))
        }
        state.withLock { $0.rows = rows }
    }

    /// Notes the newest revision. Call it about once a second.
    package func note(_ revision: Int64, now: Double) {
        state.withLock { state in
            // A store that was rolled back has different revisions under the same numbers.
            while let newest = state.rows.last, newest.revision > revision { state.rows.removeLast() }
            let now = max((now * 1000).rounded() / 1000, state.rows.last?.last ?? 0)
            if state.rows.last?.revision == revision {
                state.rows[state.rows.count - 1].last = now
            } else {
                state.rows.append(Row(revision: revision, first: now, last: now))
                if state.rows.count > Self.maxRows { Self.thin(&state.rows, now: now) }
            }
        }
    }

    private static func thin(_ rows: inout [Row], now: Double) {
        var kept: [Row] = []
        for i in rows.indices.reversed() {
            if i > 0, let next = kept.last, next.first - rows[i - 1].last <= (now - next.first) * resolution {
                continue
            }
            kept.append(rows[i])
        }
        // After a clock jump many rows can have the same age.
        rows = kept.prefix(maxRows * 3 / 4).reversed()
    }

    /// Whether no time is known, neither from this run nor from an earlier one in this cluster.
    package var isEmpty: Bool { state.withLock { $0.rows.isEmpty } }

    /// When a revision was written: after the first time, which may be unknown, and not after the second one.
    package func written(_ revision: Int64, now: Double) -> (after: Double?, before: Double) {
        state.withLock { state in
            var low = 0
            var high = state.rows.count
            while low < high {
                let middle = (low + high) / 2
                if state.rows[middle].revision < revision { low = middle + 1 } else { high = middle }
            }
            let before = low < state.rows.count ? state.rows[low].first : now
            return (low > 0 ? state.rows[low - 1].last : nil, min(before, now))
        }
    }

    private var header: String { "moonraft times 1 \(clusterID.hexadecimal)" }

    /// Writes the file if there are new revisions, and otherwise occasionally.
    package func save(now: Double, isLast: Bool = false) throws(SinkError) {
        let rows: [Row]? = state.withLock { state in
            let newest = state.rows.last?.revision ?? 0
            let isIdle = newest == state.savedRevision && abs(now - state.savedAt) < Self.idlePause
            if isIdle && !isLast { return nil }
            state.savedRevision = newest
            state.savedAt = now
            return state.rows
        }
        guard let rows else { return }
        let text = header + "\n" + rows.map { "\($0.revision) \($0.first) \($0.last)\n" }.joined()
        try file.replace(text, isSynced: false)
    }
}
