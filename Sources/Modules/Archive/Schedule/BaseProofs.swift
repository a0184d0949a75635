import MoonraftBase
import MoonraftCryptography
import MoonraftModuleKit
import MoonraftSnapshots

/// Reads base backups back, and records the results. Confined to the thread `backup`.
final class BaseProofs {
    private let context: ArchiveContext
    private let workers: StoreWorkers
    private var last: (name: BackupName, result: ReadBack, at: Instant)?

    init(_ context: ArchiveContext, on workers: StoreWorkers) {
        self.context = context
        self.workers = workers
    }

    /// Whether only a new base backup can lead to a proof.
    var needsNewBackup: Bool {
        guard let last, [.damaged, .missing, .lacksChecksum].contains(last.result) else { return false }
        return context.statistics.withLock { $0.lastTime <= last.name.time }
    }

    /// Whether no member is known to have read this backup back, and this one has not tried.
    func isUntried(_ name: BackupName) -> Bool {
        last?.name != name && context.statistics.withLock { $0.provenTime < name.time }
    }

    /// Returns whether a backup is known to be intact. A download can be expensive, so a result is valid for one interval.
    ///
    /// - Parameter isNew: this member has just written it, and may therefore delete it if it is damaged.
    /// - Throws: if it is damaged, or cannot be read now.
    func prove(_ name: BackupName, isNew: Bool = false) throws -> Bool {
        let now = context.clock.now()
        if !isNew, let last, last.name == name, now < last.at + .seconds(context.options.intervalSeconds) {
            return last.result == .intact
        }
        last = nil
        let result = try workers.run { [context] job in
            let steps = context.member.snapshots.pacer.steps()
            return try context.store.readBack(name) {
                // A download does not compete with the log for its disk.
                if !context.store.isMetered { steps.giveWay() }
                try job.proceed()
            }
        }
        if isNew, result == .missing || result == .lacksChecksum {
            throw ArchiveError(
                "\(context.store.location) has accepted \(name.text) but does not serve it yet", kind: .unavailable)
        }
        last = (name, result, now)
        context.progress.withLock { _ = $0.damaged.remove(name.text) }
        switch result {
        case .intact:
            context.statistics.withLock {
                $0.provenTime = context.clock.wallTime().wholeSeconds
                $0.isReadDenied = false
            }
        case .denied(let reason):
            context.statistics.withLock { $0.isReadDenied = true }
            context.member.events.log(
                .note(.warning, "a backup cannot be read back, so no older one is deleted: \(reason)"))
        case .missing:
            context.progress.withLock { _ = $0.damaged.insert(name.text) }
            throw ArchiveError("\(context.store.location) lists \(name.text) but does not serve it")
        case .damaged:
            context.progress.withLock { _ = $0.damaged.insert(name.text) }
            // A restore would choose it before the intact ones.
            let isDeleted = isNew && (try? workers.run { [context] _ in try context.store.remove(base: name) }) != nil
            throw ArchiveError(
                "\(context.store.location)/\(name.text) differs from what was written; "
                    + (isDeleted ? "it was deleted" : "move it away"))
        case .lacksChecksum:
            break
        }
        return result == .intact
    }
}

/// What a member finds when it reads an object that it may be unable to decrypt.
enum ReadBack: Equatable {
    case intact
    /// The object differs from what was written.
    case damaged
    /// Some stores serve an object only a moment after its upload.
    case missing
    /// There is nothing to compare it with. A member may have stopped before it wrote the checksum.
    case lacksChecksum
    /// The store does not let this member read, and a retry will not change that.
    case denied(reason: String)
}

extension ObjectStore {
    /// Stores the checksum of an encrypted base backup, so that any member can check it later.
    func writeChecksum(_ digest: [UInt8], of base: BackupName) throws {
        guard let object = base.checksumObject else { return }
        try write(object, for: []) { try $0(checksumLine(digest, base)) }
    }

    /// Deletes a base backup with its checksum.
    func remove(base: BackupName) throws {
        try remove(base.text)
        // A checksum that stays behind does no harm.
        if let object = base.checksumObject { try? remove(object) }
    }

    /// - Parameter proceed: called for each piece.
    /// - Throws: if the store cannot be read now, which says nothing about the object.
    func readBack(_ base: BackupName, proceed: () throws -> Void) throws -> ReadBack {
        try classifyingErrors {
            guard let object = base.checksumObject else {
                let found = try digest(of: base.text, trailerBytes: Int(BackupFile.digestBytes), proceed)
                return found.digest == found.trailer ? .intact : .damaged
            }
            var line: [UInt8] = []
            do {
                try read(object) { line += $0.prefix(maxChecksumLineBytes - line.count) }
            } catch let error as ArchiveError where error.isMissingObject {
                return .lacksChecksum
            }
            return try line == checksumLine(digest(of: base.text, proceed).digest, base) ? .intact : .damaged
        }
    }

    func readBack(_ changes: ChangesName, expecting expected: [UInt8]) throws -> ReadBack {
        try classifyingErrors { try digest(of: changes.text, {}).digest == expected ? .intact : .damaged }
    }

    private func digest(of name: String, trailerBytes: Int = 0, _ proceed: () throws -> Void) throws -> (
        digest: [UInt8], trailer: [UInt8]
    ) {
        let hash = RunningHash(.sha256)
        var pending: [UInt8] = []
        try read(name) { bytes in
            try proceed()
            pending += bytes
            pending.dropLast(trailerBytes).withUnsafeBytes { hash.update($0) }
            pending.removeFirst(max(0, pending.count - trailerBytes))
        }
        return (hash.digest.bytes, pending)
    }
}

private let maxChecksumLineBytes = 512

/// In the format of `sha256sum`.
private func checksumLine(_ digest: [UInt8], _ base: BackupName) -> [UInt8] {
    let digits = digest.map { ($0 >> 4).hexadecimal + ($0 & 15).hexadecimal }.joined()
    return Array("\(digits)  \(base.text)\n".utf8)
}

private func classifyingErrors(_ read: () throws -> ReadBack) throws -> ReadBack {
    do {
        return try read()
    } catch let error as ArchiveError where error.kind != .unavailable {
        return error.isMissingObject ? .missing : .denied(reason: error.description)
    }
}
