import MoonraftBase
import MoonraftCryptography
import MoonraftText
import MoonraftWire
import Synchronization

@testable import MoonraftArchive

extension RetryPolicy {
    /// Its pauses only move a clock of its own.
    static func withoutSleep() -> RetryPolicy {
        let time = Mutex(Instant.distantPast)
        var policy = RetryPolicy()
        policy.now = { time.withLock { $0 } }
        policy.sleep = { pause in time.withLock { $0 += pause } }
        return policy
    }
}

/// What the commands of `moonraft backup` find in an archive.
extension ObjectStore {
    func reader(timelineID: UInt32? = nil, identities: [AgeIdentity] = []) -> ArchiveReader {
        var options = ArchiveReader.Options { fatalError($0) }
        options.timelineID = timelineID
        options.identities = identities
        options.storage.backend.mapBytes = 64 << 20
        options.storage.wal.segmentBytes = 4 << 20
        options.retries = .withoutSleep()
        return ArchiveReader(self, options)
    }

    /// The revisions of each window, as in `backup list`.
    func windows() throws -> [ClosedRange<Int64>] {
        try reader().timelines().flatMap(\.windows).map { $0.start.revision...$0.end.revision }
    }

    /// The one that was written last is at the end.
    func timelineIDs() throws -> [UInt32] { try reader().timelines().map(\.id) }

    /// The keys and values of a restored point.
    func keys(
        at point: RestorePoint = .newest, timelineID: UInt32? = nil, identities: [AgeIdentity] = [],
        forUndo: Bool = false
    ) throws -> [String: String] {
        var bytes: [UInt8] = []
        try reader(timelineID: timelineID, identities: identities).restore(to: point, onlyKeys: forUndo) { state in
            try state.keys(withPrefix: []) { bytes += $0 }
        }
        let pairs = try bytes.withUnsafeBytes(Etcdserverpb_RangeResponse.init(decoding:)).kvs.map {
            (String(decoding: $0.key, as: UTF8.self), String(decoding: $0.value, as: UTF8.self))
        }
        return Dictionary(uniqueKeysWithValues: pairs)
    }

    /// Why a point cannot be restored; empty if it can.
    func failure(at point: RestorePoint = .newest) -> String {
        do { _ = try keys(at: point) } catch { return "\(error)" }
        return ""
    }

    /// The state that each base backup leads to, as in `backup verify --all`.
    func verifyAll(identities: [AgeIdentity] = []) throws -> [String] {
        var reached: [String] = []
        try reader(identities: identities).verifyAll { reached.append($1) }
        return reached
    }
}
