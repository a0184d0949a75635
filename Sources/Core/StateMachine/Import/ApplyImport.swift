// Imports data from a running etcd. The cluster must be empty at the start, or continue from its own data (`freeze`), and
// accepts no writes until the end. It therefore never holds anything that etcd does not have. Clients read nothing
// meanwhile, or only states that etcd has had, so no client can read what etcd would deny it.
// `moonctl migrate` sends the steps: users and roles come before the records, and from then on only a user with role
// root can send more.

import MoonraftFormats
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftWire

extension StateMachine {
    /// The TTL of a lease that keys refer to, but that has not arrived. Without a lease they would never end.
    private static let missingLeaseSeconds: Int64 = 60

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
        if step.action == .begin || step.action == .freeze {
            guard step.source != 0, step.run != 0 else { throw .malformed }
            return try changingSeal { () throws(ApplyError) in try step.action == .begin ? begin(step) : freeze(step) }
        }
        guard let state = importing, state.source == step.source else { throw .notImporting }
        guard state.run == step.run else { throw .importTakenOver }
        switch step.action {
        case .ask, .begin, .freeze: return importResult()
        case .records:
            let claimCount = timers.claims.count
            var result = try changingSeal { () throws(ApplyError) in try take(step, state) }
            if timers.claims.count < claimCount { result.scriptEffects.append(.timerAdvanced) }
            return result
        case .retain: return try changingSeal { () throws(ApplyError) in try retain(step, state) }
        case .accounts:
            try takeAccounts(step)
            store.seal(importing?.isOpen == false)
            return importResult(.usersImported)
        case .leases:
            try takeLeases(step)
            return importResult()
        case .compact: return try compactImported(step.revision)
        case .finish:
            finishImport(now: now)
            return importResult(state.isOpen ? .none : .importEnded)
        }
    }

    /// Seals or opens the store according to the state after a step.
    private func changingSeal(_ step: () throws(ApplyError) -> ApplyEffect) throws(ApplyError) -> ApplyResult {
        let wasSealed = store.isSealed
        let effect = try step()
        store.seal(importing?.isOpen == false)
        guard wasSealed, !store.isSealed else { return importResult(effect) }
        if case .imported(let bytes, _) = effect { return importResult(.importOpened(bytes: bytes)) }
        return importResult(.importOpened(bytes: 0))
    }

    /// The position, for the sender.
    private func importResult(_ effect: ApplyEffect = .none) -> ApplyResult {
        var position = Format_ImportPosition()
        if let importing {
            position.main = importing.last.main
            position.sub = importing.last.sub
            position.source = importing.source
            position.keyCount = Int64(store.liveKeyCount)
            position.isReadable = importing.isReadable
            position.isComplete = importing.isComplete
            position.compactRevision = max(0, store.compactRevision)
            position.authRevision = auth.revision
            position.isAuthEnabled = auth.isEnabled
        }
        return ApplyResult(revision: store.currentRevision, body: position.encoded, effect: effect)
    }

    private func begin(_ step: ImportStep) throws(ApplyError) -> ApplyEffect {
        if let state = importing {
            // The sender resumes after an interruption, or another sender replaces it.
            guard state.source == step.source else { throw .importing }
            importing?.run = step.run
        } else {
            guard isEmpty else { throw step.source == importedFrom ? .importOver : .notEmpty }
            importing = ImportState(source: step.source, run: step.run, last: Revision(main: 1, sub: 0))
        }
        if step.isReadable { importing?.isReadable = true }
        return .none
    }

    private func freeze(_ step: ImportStep) throws(ApplyError) -> ApplyEffect {
        if let state = importing {
            guard state.source == step.source, state.isOpen else { throw .importing }
            importing?.run = step.run
            return .none
        }
        // The first entries of a restored cluster would end the import again.
        if lineage.cause == .restore, lineage.isPending { throw .importing }
        let last = Revision(main: store.currentRevision, sub: ImportRecord.maxSub)
        importing = ImportState(source: step.source, run: step.run, last: last, isReadable: true, isComplete: true)
        // Nobody can renew a lease from now on, so each gets its full TTL at the end.
        lessor.forgetCheckpoints()
        return .frozen
    }

    // MARK: Records

    private func take(_ step: ImportStep, _ state: ImportState) throws(ApplyError) -> ApplyEffect {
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
        let makesEvents = state.isOpen && step.isComplete
        // Watchers have received that revision as a whole.
        if makesEvents, records.first?.revision.main == state.last.main { throw .malformed }
        var bytes = 0
        var revisions: [EventBatch] = []
        for (position, record) in records.enumerated() {
            store.adopt(
                record.revision, isTombstone: record.isTombstone, record.view, record: record.bytes,
                makesEvent: makesEvents)
            if !record.isTombstone { timers.endClaims(toImported: record.view.key) }
            bytes += record.bytes.count
            if makesEvents, position == records.count - 1 || records[position + 1].revision.main > record.revision.main
            {
                revisions.append(store.takeAdoptedEvents())
            }
        }
        if step.revision > last.main, step.revision <= Int64.max / 2 {
            // etcd has compacted its newest records, so there is nothing at these revisions.
            store.adoptRevision(step.revision)
            last = Revision(main: step.revision, sub: 0)
        }
        importing?.last = last
        importing?.isComplete = step.isComplete
        if step.forgetsTimes { times = RevisionTimes() }
        return .imported(bytes: bytes, revisions: revisions)
    }

    /// Applies only the records up to `revision` of an entry that has later revisions too, so that a backup can be restored to
    /// each of them. The entry itself can follow, and then skips these records. Inside a batch.
    package func importPart(of entry: [UInt8], through revision: Int64) {
        guard Command.kind(of: entry) == .importData, let state = importing else { return }
        try? entry.withUnsafeBytes { bytes in
            let command = try Command.parse(bytes)
            var step = try ImportStep(command.body)
            guard step.action == .records, step.isComplete, step.source == state.source, step.run == state.run,
                let end = try step.records.firstIndex(where: { try ImportRecord($0).revision.main > revision }), end > 0
            else { return }
            _ = try admit(command)
            step.records.removeSubrange(end...)
            _ = try changingSeal { () throws(ApplyError) in try take(step, state) }
        }
    }

    /// Deletes the keys whose records etcd has compacted, because their deletions never arrive. A key that etcd has only
    /// overwritten comes back with a later record.
    private func retain(_ step: ImportStep, _ state: ImportState) throws(ApplyError) -> ApplyEffect {
        let list: Format_ImportStep.Retained = try decodeProto(step.retained)
        guard list.offsets.count == list.subs.count, list.first >= 0, list.first <= list.last,
            list.offsets.allSatisfy({ $0 <= list.last - list.first }),
            step.revision == state.last.main || step.revision == state.last.main &+ 1
        else { throw .malformed }
        let kept = Set(zip(list.offsets, list.subs).map { Revision(main: list.first + Int64($0), sub: Int64($1)) })
        var lost: [[UInt8]] = []
        store.forEachLiveKey { key, metadata in
            store.noteProgress()
            guard (list.first...list.last).contains(metadata.modRevision), !kept.contains(metadata.revision) else {
                return
            }
            lost.append([UInt8](key))
        }
        let firstSub = step.revision == state.last.main ? state.last.sub + 1 : 0
        guard Int64(lost.count) <= ImportRecord.maxSub + 1 - firstSub else { throw .malformed }
        var bytes = 0
        for (sub, key) in zip(firstSub..., lost) {
            let revision = Revision(main: step.revision, sub: sub)
            store.adoptTombstone(of: key, at: revision)
            importing?.last = revision
            bytes += key.count
        }
        importing?.isComplete = false
        return .imported(bytes: bytes)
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
        importing?.isComplete = step.isComplete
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
    func finishImport(now: LeaseTime) {
        importedFrom = importing?.source ?? 0
        // The imported revisions were not written at the times of their entries.
        if store.isSealed { times = RevisionTimes() }
        importing = nil
        store.seal(false)
        // Imported records do not update the keys of leases.
        lessor.detachAll()
        store.forEachLiveKey { key, metadata in
            guard metadata.lease != 0 else { return }
            if !lessor.contains(metadata.lease), featureLevel >= .oldest {
                _ = try? lessor.grant(id: metadata.lease, ttlSeconds: Self.missingLeaseSeconds, now: now)
            }
            lessor.attach(key, to: metadata.lease)
        }
        // The leases start now, with the time that remained in etcd.
        if lessor.isPrimary { lessor.promote(now: now, extendMilliseconds: 0) }
    }
}
