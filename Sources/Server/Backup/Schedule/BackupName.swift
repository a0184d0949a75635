import MoonraftBase

/// The name of a backup: `moonraft-CLUSTER-20260131T120000Z-r1234-HISTORY-WRITER.db`, with ids in hexadecimal.
package struct BackupName: Hashable, Sendable {
    package var cluster: UInt64
    /// The time as of which the data is current, in seconds since 1970.
    package var time: Int64
    /// The newest revision in the file.
    package var revision: Int64
    /// The history that the file belongs to. A cluster that starts again without its data has the same id, but another
    /// history.
    package var history: UInt32
    /// The data directory from which the file was made (`BackupView.number`). Several members can share
    /// `backup.folder`.
    package var writer: UInt32

    package init(cluster: UInt64, time: Int64, revision: Int64, history: UInt32, writer: UInt32) {
        self.cluster = cluster
        self.time = time
        self.revision = revision
        self.history = history
        self.writer = writer
    }

    /// Nil when the file is not a scheduled backup.
    package init?(_ file: String) {
        let parts = file.split(separator: "-", omittingEmptySubsequences: false)
        guard parts.count == 6, parts[0] == "moonraft", parts[3].first == "r", parts[5].hasSuffix(".db"),
            let cluster = UInt64(parts[1], radix: 16), let time = CompactTime.parse(parts[2]),
            let revision = Int64(parts[3].dropFirst()), let history = UInt32(parts[4], radix: 16),
            let writer = UInt32(parts[5].dropLast(3), radix: 16)
        else { return nil }
        self.init(cluster: cluster, time: time, revision: revision, history: history, writer: writer)
        // Other spellings, such as `r+5`, would lead to another file.
        if text != file { return nil }
    }

    package var text: String {
        """
        moonraft-\(cluster.hexadecimal)-\(CompactTime.text(time))-r\(revision)-\(history.hexadecimal)-\
        \(writer.hexadecimal).db
        """
    }
}
