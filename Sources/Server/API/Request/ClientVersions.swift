// Counts requests by version of the client library.

import MoonraftKVCodec

/// Request counts by client version, for one event loop. Clients choose the version string, so the number of rows is
/// limited. Further versions count as `other`.
struct ClientVersions: Sendable {
    private(set) var rows: [(version: [UInt8], unary: UInt64, stream: UInt64)] = []
    private static let maxVersions = 16
    /// Longer strings count as `other` too, because each row appears on the metrics page.
    private static let maxVersionBytes = 64
    private static let other = Array("other".utf8)

    mutating func count(_ version: UnsafeRawBufferPointer?, isUnary: Bool) {
        var index = rows.firstIndex { row in
            guard let version else { return row.version.isEmpty }
            return row.version.elementsEqual(version)
        }
        if index == nil && rows.count < Self.maxVersions && (version?.count ?? 0) <= Self.maxVersionBytes {
            rows.append((version?.array ?? [], 0, 0))
            index = rows.count - 1
        }
        if index == nil {
            index = rows.firstIndex { $0.version == Self.other }
            if index == nil {
                rows.append((Self.other, 0, 0))
                index = rows.count - 1
            }
        }
        guard let index else { return }
        if isUnary { rows[index].unary &+= 1 } else { rows[index].stream &+= 1 }
    }

    func knows(_ version: UnsafeRawBufferPointer) -> Bool {
        rows.contains { $0.version.elementsEqual(version) }
    }
}
