import MoonraftMVCC

/// A migration from etcd that is in progress. While there is one, the cluster serves no clients.
package struct ImportState: Equatable, Sendable {
    /// The id of the cluster that the data comes from.
    package var source: UInt64
    /// The run of `moonctl migrate` that may send steps. Steps from an earlier run no longer count, however late they
    /// arrive.
    package var run: UInt64
    /// The newest record that has arrived. The next one must follow it.
    package var last: Revision

    package init(source: UInt64, run: UInt64, last: Revision) {
        self.source = source
        self.run = run
        self.last = last
    }

    /// The value of `import` in bucket `meta`: source, run, main and sub revision, 8 bytes big-endian each.
    var stored: [UInt8] {
        StateBytes.bigEndian(source) + StateBytes.bigEndian(run)
            + StateBytes.bigEndian(UInt64(bitPattern: last.main))
            + StateBytes.bigEndian(UInt64(bitPattern: last.sub))
    }

    /// Nil when the bytes are malformed.
    init?(stored bytes: UnsafeRawBufferPointer) {
        guard bytes.count == 32 else { return nil }
        let numbers = [0, 8, 16, 24].compactMap {
            StateBytes.number(UnsafeRawBufferPointer(rebasing: bytes[$0..<($0 + 8)]))
        }
        guard numbers.count == 4 else { return nil }
        self.init(
            source: numbers[0], run: numbers[1],
            last: Revision(main: Int64(bitPattern: numbers[2]), sub: Int64(bitPattern: numbers[3])))
    }
}

extension Command.Kind {
    /// Whether the command changes keys, leases, users or roles. That is what a migration imports.
    package var changesClientData: Bool {
        switch self {
        case .put, .deleteRange, .txn, .compact, .leaseGrant, .leaseRevoke, .leaseCheckpoint, .authEnable, .authDisable,
            .userAdd, .userDelete, .userChangePassword, .userGrantRole, .userRevokeRole, .roleAdd, .roleDelete,
            .roleGrantPermission, .roleRevokePermission, .initialUsers:
            true
        default: false
        }
    }
}
