// The positions of the feeds, stored next to the sink files.
//
//   moonraft feeds 1 CLUSTER
//   ID REVISION
//   …
//
// CLUSTER is the cluster's id in hexadecimal, ID the id of a binding, and REVISION the first revision that the binding
// has not completely received. The file is replaced atomically.

import MoonraftBase
import MoonraftPluginSinks

/// The file of positions below a sink directory.
package struct FeedPositions: Sendable {
    private static let maxBytes = 1 << 20
    private let file: AtomicFile
    private let clusterID: UInt64

    /// - Parameter name: it starts with a dot, so that no sink can have it.
    package init(directory: String, name: String = ".positions", clusterID: UInt64) {
        file = AtomicFile(directory: directory, name: name)
        self.clusterID = clusterID
    }

    /// The first revision that each binding has not received. Nil if there is no file, or if it is from another
    /// cluster, whose revisions mean nothing here.
    ///
    /// - Throws: why the file cannot be read.
    package func read() throws(SinkError) -> [String: Int64]? {
        guard let text = try file.read(maximum: Self.maxBytes) else { return nil }
        var lines = text.split(separator: "\n")[...]
        let header = lines.popFirst()?.split(separator: " ") ?? []
        guard header.count == 4, header.starts(with: ["moonraft", "feeds", "1"]),
            let cluster = UInt64(header[3], radix: 16)
        else { throw SinkError("\(file.path): not a file of positions") }
        guard cluster == clusterID else { return nil }
        var positions: [String: Int64] = [:]
        for line in lines {
            let parts = line.split(separator: " ")
            guard parts.count == 2, let revision = Int64(parts[1]), revision > 0 else {
                throw SinkError("\(file.path): the line \"\(line)\" is not a position")
            }
            positions[String(parts[0])] = revision
        }
        return positions
    }

    /// Replaces the file. After a crash it has these positions or earlier ones.
    package func write(_ positions: [(id: String, revision: Int64)]) throws(SinkError) {
        try file.replace(
            "moonraft feeds 1 \(clusterID.hexadecimal)\n"
                + positions.map { "\($0.id) \($0.revision)\n" }.joined())
    }
}
