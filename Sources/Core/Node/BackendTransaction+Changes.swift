// Writes the changes of the state machine to the backend.

import MoonraftBase
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftStateMachine
import MoonraftStorage
import MoonraftThreads

extension BackendTransaction {
    /// Writes everything that belongs to one commit of the state machine.
    package func write(_ pending: PendingCommit, compressingUntil deadline: Instant? = nil) throws(BackendError) {
        try pending.records?.forEach { revision, isTombstone, bytes throws(BackendError) in
            if let deadline, Instant.now > deadline { endCompression() }
            try RevisionKey(main: revision.main, sub: revision.sub, isTombstone: isTombstone)
                .withBytes { key throws(BackendError) in
                    try put(.key, key: key, value: bytes, author: PendingRecords.author(of: bytes), append: true)
                }
        }
        for revision in pending.deletedRevisions { try deleteRecord(revision) }
        for change in pending.changes { try write(change) }
    }

    /// Writes one change to its bucket.
    package func write(_ change: BucketChange) throws(BackendError) {
        try change.key.withUnsafeBufferPointer { key throws(BackendError) in
            let key = UnsafeRawBufferPointer(key)
            guard let value = change.value else {
                try delete(change.bucket.stored, key: key)
                return
            }
            try value.withUnsafeBufferPointer { value throws(BackendError) in
                try put(change.bucket.stored, key: key, value: UnsafeRawBufferPointer(value))
            }
        }
    }

    func deleteRecord(_ revision: Revision) throws(BackendError) {
        // The key of a tombstone is one byte longer, and the revision does not say which kind it is.
        for isTombstone in [false, true] {
            let key = RevisionKey(main: revision.main, sub: revision.sub, isTombstone: isTombstone)
            if try key.withBytes({ key throws(BackendError) in try delete(.key, key: key) }) { return }
        }
    }
}

extension StateBucket {
    /// The named database that holds this bucket.
    var stored: BackendBucket {
        switch self {
        case .meta: .meta
        case .lease: .lease
        case .alarm: .alarm
        case .auth: .auth
        case .authRoles: .authRoles
        case .authUsers: .authUsers
        case .members: .members
        case .membersRemoved: .membersRemoved
        case .cluster: .cluster
        case .plugins: .plugins
        }
    }
}
