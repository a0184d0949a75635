// Imports data from a running etcd. The cluster must be empty at the start, and serves no clients until the end. It
// therefore never holds anything that etcd does not have, and no client can read what etcd would deny it.
// `moonctl migrate` sends the steps: users and roles come before the records, and from then on only a user with role
// root can send more.

import MoonraftFormats
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftWire

extension StateMachine {
    private var isEmpty: Bool {
        store.currentRevision == 1 && store.compactRevision <= 0 && lessor.count == 0 && !auth.isEnabled
            && auth.users.isEmpty && auth.roles.isEmpty
    }

    /// Whether the cluster has no data, and has not imported any.
    package var isUnused: Bool { isEmpty && importedFrom == 0 }

    /// - Throws: without changing anything.
    func applyImport(_ body: UnsafeRawBufferPointer, now: LeaseTime) throws(ApplyError) -> ApplyResult {
        let step = try ImportStep(body)
        if step.action == .ask { return importResult() }
        if step.action == .begin {
            try begin(step)
            return importResult()
        }
        guard let state = importing, state.source == step.source else { throw .notImporting }
        guard state.run == step.run else { throw .importTakenOver }
        switch step.action {
        case .ask, .begin: return importResult()
        case .records: return try take(step, state)
        case .accounts:
            try takeAccounts(step)
            return importResult(.usersImported)
        case .leases:
            try takeLeases(step)
            return importResult()
        case .compact: return try compactImported(step.revision)
        case .finish:
            finishImport(now: now)
            return importResult(.importEnded)
        }
    }

    /// The position, for the sender.
    private func importResult(_ effect: ApplyEffect = .none) -> ApplyResult {
        var position = Format_ImportPosition()
        if let importing {
            position.main = importing.last.main
            position.sub = importing.last.sub
            position.source = importing.source
            position.keyCount = Int64(store.liveKeyCount)
        }
        return ApplyResult(revision: store.currentRevision, body: position.encoded, effect: effect)
    }

    private func begin(_ step: ImportStep) throws(ApplyError) {
        guard step.source != 0, step.run != 0 else { throw .malformed }
        if let state = importing {
            // The sender resumes after an interruption, or another sender replaces it.
            guard state.source == step.source else { throw .importing }
            importing?.run = step.run
            return
        }
        guard isEmpty else { throw step.source == importedFrom ? .importOver : .notEmpty }
        importing = ImportState(source: step.source, run: step.run, last: Revision(main: 1, sub: 0))
        store.seal(true)
    }

    // MARK: Records

    private func take(_ step: ImportStep, _ state: ImportState) throws(ApplyError) -> ApplyResult {
        if step.previous > state.last { throw .importGap }
        var records: [ImportRecord] = []
        records.reserveCapacity(step.records.count)
        var last = state.last
        for pair in step.records {
            let record = try ImportRecord(pair)
            if record.revision <= state.last { continue }
            guard record.revision > last else { throw .malformed }
            last = record.revision
            records.append(record)
        }
        var bytes = 0
        for record in records {
            store.adopt(record.revision, isTombstone: record.isTombstone, record.view, record: record.bytes)
            bytes += record.bytes.count
        }
        if step.revision > last.main, step.revision <= Int64.max / 2 {
            // etcd has compacted its newest records, so there is nothing at these revisions.
            store.adoptRevision(step.revision)
            last = Revision(main: step.revision, sub: 0)
        }
        importing?.last = last
        return importResult(.imported(bytes: bytes))
    }

    /// etcd has compacted its history. Ours must be equal to it.
    private func compactImported(_ revision: Int64) throws(ApplyError) -> ApplyResult {
        if revision <= store.compactRevision { return importResult() }
        do throws(MVCCError) {
            try store.compact(to: revision)
        } catch {
            throw ApplyError(error)
        }
        return importResult(.compactionStarted(revision: revision, physical: false))
    }

    // MARK: Users, roles and leases

    /// Thousands of users need several steps. Only the last one can switch authentication on, because the sender's user
    /// may not be there earlier.
    private func takeAccounts(_ step: ImportStep) throws(ApplyError) {
        var accounts = step.isFirst ? AuthState() : auth
        for account in step.accounts { try take(account, &accounts) }
        accounts.isEnabled = step.enablesAuth
        auth = accounts
    }

    private func takeLeases(_ step: ImportStep) throws(ApplyError) {
        var leases: [LeaseRecord] = []
        for lease in step.leases { leases.append(try LeaseRecord(lease)) }
        if step.isFirst { for lease in lessor.sortedByID { lessor.remove(lease.id) } }
        for lease in leases { lessor.adopt(lease) }
    }

    private func take(_ bytes: UnsafeRawBufferPointer, _ accounts: inout AuthState) throws(ApplyError) {
        let account: Format_ImportStep.Account = try decodeProto(bytes)
        switch StateBucket(rawValue: String(decoding: account.bucket, as: UTF8.self)) {
        case .auth:
            let isSound = account.key.withUnsafeBytes { key in account.value.withUnsafeBytes { accounts.read(key, $0) }
            }
            guard isSound else { throw .malformed }
        case .authRoles:
            guard var role = account.value.withUnsafeBytes({ try? AuthRole($0) }) else { throw .malformed }
            try checkImported(role.name)
            role.adaptFromEtcd()
            accounts.set(role)
        case .authUsers:
            guard var user = account.value.withUnsafeBytes({ try? AuthUser($0) }) else { throw .malformed }
            try checkImported(user.name)
            user.roles = Set(user.roles).sorted()
            accounts.set(user)
        default: throw .malformed
        }
    }

    /// etcd allows longer names than the backend accepts as keys.
    private func checkImported(_ name: AuthName) throws(ApplyError) {
        if name.isEmpty { throw .malformed }
        if name.text.utf8.count > AuthState.maxNameBytes { throw .nameTooLong }
    }

    /// From here on the cluster serves clients.
    private func finishImport(now: LeaseTime) {
        importedFrom = importing?.source ?? 0
        importing = nil
        // The imported revisions were not written at the times of their entries.
        times = RevisionTimes()
        store.seal(false)
        store.forEachLiveKey { key, metadata in
            if metadata.lease != 0 { lessor.attach(key, to: metadata.lease) }
        }
        // The leases start now, with the time that remained in etcd.
        if lessor.isPrimary { lessor.promote(now: now, extendMilliseconds: 0) }
    }
}
