// Compares the responses to clients with what really happened.

import MoonraftBase
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine

extension Checker {
    /// Rounding of times to milliseconds, on both sides.
    private static let leaseTolerance = 2 * millisecond

    // MARK: Writes

    /// Checks the response to a command.
    func acknowledged(_ operation: Operation, _ result: ApplyResult, index: LogIndex, term: Term) {
        writesAcknowledged += 1
        require(
            isCommitted(index: index, term: term),
            "operation \(operation.number) is acknowledged at entry \(index) of term \(term), which is not "
                + "committed")
        require(
            place(of: operation.number) == index,
            "operation \(operation.number) is acknowledged at entry \(index), but was applied at "
                + "\(String(describing: place(of: operation.number)))")
        acknowledgedIndex = max(acknowledgedIndex, index)
        if case .add(let key, _, let limit) = operation.kind, result.error == nil || result.error == .preconditionNotMet
        {
            checkLimit(operation, key, limit, result)
        }
        if case .script(let write) = operation.kind { check(write, result) }
        if let error = result.error { return rejected(operation, error) }
        // A write must get a higher revision than everything that was known when it was requested.
        let isChange = result.events != nil
        require(
            result.revision > operation.floor || (!isChange && result.revision == operation.floor),
            "operation \(operation.number) got revision \(result.revision), and \(operation.floor) was known before")
        acknowledgedRevision = max(acknowledgedRevision, result.revision)
        switch operation.kind {
        case .add(let key, let value, _):
            require(
                history.version(of: key, at: result.revision)?.value == value,
                "put \(operation.number) of \(text(key)) at revision \(result.revision) is not there")
        case .put(let key, let value, let lease):
            let version = history.version(of: key, at: result.revision)
            require(
                isChange && version?.revision == result.revision && version?.value == value
                    && version?.lease == lease,
                "put \(operation.number) of \(text(key)) at revision \(result.revision) is not there")
        case .delete(let key):
            let existed = history.version(of: key, at: isChange ? result.revision - 1 : result.revision) != nil
            require(
                existed == isChange && number(result.body, field: 2) == (existed ? 1 : 0),
                "delete \(operation.number) of \(text(key)) at revision \(result.revision)")
        case .swap(let key, let expected, let value):
            let before = history.version(of: key, at: isChange ? result.revision - 1 : result.revision)
            let succeeds = (before?.revision ?? 0) == expected
            let version = history.version(of: key, at: result.revision)
            require(
                succeeds == isChange && number(result.body, field: 2) == (succeeds ? 1 : 0)
                    && (!succeeds || version?.value == value),
                "swap \(operation.number) of \(text(key)) at revision \(result.revision): expected \(expected), "
                    + "was \(String(describing: before))")
        case .grant(let id, _):
            if case .leaseGranted(_, let seconds) = result.effect {
                promise(id, seconds: seconds, since: operation.invoked)
            } else {
                fail("grant \(operation.number) granted nothing")
            }
        default: break
        }
    }

    /// Checks a put with a limit: it is rejected exactly when its key is new and there are enough others.
    private func checkLimit(_ operation: Operation, _ key: [UInt8], _ limit: Int, _ result: ApplyResult) {
        let before = result.error == nil ? result.revision - 1 : result.revision
        let fits = history.version(of: key, at: before) != nil || history.count(at: before) < limit
        require(
            fits == (result.error == nil) && fits == (result.events != nil),
            "put \(operation.number) of \(text(key)) with a limit of \(limit) keys is \(fits ? "rejected" : "applied") "
                + "after revision \(before)")
    }

    /// Checks that a script's entry fails exactly when the state before it is not the one that the script has seen.
    private func check(_ write: ScriptWrite, _ result: ApplyResult) {
        guard result.error != .pluginsChanged else { return }
        let before = result.error == nil ? result.revision - 1 : result.revision
        let (key, seen): ([UInt8], Int64) =
            switch write {
            case .count(let value, _): (ScriptWrite.counter, value)
            case .tick(let sequence): (ScriptWrite.ticks, Int64(sequence) - 1)
            }
        let found = history.version(of: key, at: before)?.version ?? 0
        require(
            (found == seen) == (result.error == nil) && (result.error == nil) == (result.events != nil),
            "a script has seen \(seen) in \(text(key)), which is \(found): \(String(describing: result.error))")
    }

    /// Checks the keys of scripts at a revision, whether or not a client learns of its entry.
    private func checkScriptKeys(at revision: Int64) {
        let counter = history.version(of: ScriptWrite.counter, at: revision)
        let ticks = history.version(of: ScriptWrite.ticks, at: revision)
        for version in [counter, ticks].compactMap(\.self) {
            require(
                version.value == ScriptWrite.text(version.version),
                "version \(version.version) of a script's key is \(text(version.value)) at revision \(revision)")
        }
        require(
            history.version(of: ScriptWrite.mirror, at: revision) == counter
                && history.version(of: ScriptWrite.never, at: revision) == nil,
            "the added writes do not match their operations at revision \(revision)")
    }

    private func rejected(_ operation: Operation, _ error: ApplyError) {
        let isPossible: Bool
        switch (operation.kind, error) {
        case (.put(_, _, let lease), .leaseNotFound):
            isPossible = lease != 0 && leases[lease]?.endedAt != nil || leases[lease]?.ttlSeconds ?? 0 == 0
        case (.revoke(let lease), .leaseNotFound):
            isPossible = leases[lease]?.endedAt != nil || leases[lease]?.ttlSeconds ?? 0 == 0
        // These rejections were checked when the commands were applied.
        case (.add, .preconditionNotMet), (_, .permissionDenied), (_, .userNameEmpty), (_, .sessionEnded), (.users, _):
            isPossible = true
        case (_, .pluginsChanged), (.plugins, _), (.script, .conflict), (.script, .timerStepTaken): isPossible = true
        case (.compact, .compacted), (.compact, .futureRevision): isPossible = true
        default: isPossible = false
        }
        require(isPossible, "operation \(operation.number) (\(operation.kind.name)) is rejected with \(error)")
    }

    private func number(_ body: [UInt8], field: UInt32) -> Int64 {
        body.withUnsafeBytes { bytes in
            var reader = ProtoReader(bytes)
            var found: Int64 = 0
            do throws(DecodeError) {
                while let tag = try reader.next() {
                    if tag.field == field { found = try reader.int64(tag) } else { try reader.skip(tag) }
                }
            } catch {
                fail("a response cannot be read")
            }
            return found
        }
    }

    // MARK: Reads

    /// Checks that a member may serve a read. The leader that confirmed it was the leader after the read was requested.
    /// It must therefore know everything that was committed before, whether or not a client noticed.
    func confirmed(_ operation: Operation, term: Term, applied: LogIndex) {
        require(
            term >= operation.committedTerm && applied >= operation.committedIndex,
            "read \(operation.number) on member \(operation.member) is confirmed in term \(term) at entry \(applied); "
                + "entry \(operation.committedIndex) of term \(operation.committedTerm) was committed when it was asked"
        )
    }

    /// Checks the response to a range request at `revision`.
    func responded(
        _ operation: Operation, key: [UInt8]?, isSerializable: Bool, asked: Int64, response: [UInt8],
        revision: Int64
    ) {
        readsChecked += 1
        if !isSerializable {
            require(
                revision >= operation.floor,
                "read \(operation.number) on member \(operation.member) is served at revision \(revision), but "
                    + "\(operation.floor) was known when it was asked")
            acknowledgedRevision = max(acknowledgedRevision, revision)
        }
        if let problem = history.check(response, at: asked > 0 ? asked : revision, key: key) {
            fail("read \(operation.number) on member \(operation.member): \(problem)")
        }
    }

    // MARK: Leases

    private func promise(_ id: Int64, seconds: Int64, since invoked: Nanoseconds) {
        guard seconds > 0 else { return fail("lease \(id) is granted for \(seconds) s") }
        let until = invoked + UInt64(seconds) * second * 1_000 / (1_000 + maxDriftPerMille)
        leases[id, default: LeaseRecord()].promisedUntil = max(leases[id]?.promisedUntil ?? 0, until)
        guard let record = leases[id] else { return }
        if let proposed = record.expiryProposed { checkExpiry(id, proposed: proposed) }
    }

    /// Checks the response to a renewal.
    func renewed(_ operation: Operation, lease id: Int64, seconds: Int64?) {
        guard let seconds, seconds > 0 else {
            let record = leases[id]
            // An expired lease may be rejected while its revocation is in progress.
            let mayBeGone =
                record?.endedAt != nil || record?.ttlSeconds ?? 0 == 0
                || (record?.promisedUntil ?? 0) <= now
            return require(mayBeGone, "lease \(id) is said to be gone while it is promised")
        }
        if let ended = leases[id]?.endedAt, ended < operation.invoked {
            return fail("lease \(id) is renewed for \(seconds) s, though it ended before that was asked")
        }
        promise(id, seconds: seconds, since: operation.invoked)
    }

    /// Checks the response to a query about a lease. Everything promised before the query must still hold.
    func reportedTimeToLive(_ operation: Operation, lease id: Int64, _ status: LeaseStatus?) {
        guard operation.promisedUntil > now, leases[id]?.endedAt == nil else { return }
        guard let status, let left = status.remainingSeconds else {
            return fail("lease \(id) is unknown to member \(operation.member) while it is promised")
        }
        let promised = (operation.promisedUntil - now) / second
        require(
            left >= Int64(clamping: promised),
            "lease \(id) has \(left) s left, and was promised for \(promised) s more")
    }

    func leaseRevoked(_ id: Int64, expired: Bool, proposed: Nanoseconds) {
        leases[id, default: LeaseRecord()].endedAt = now
        guard expired else { return }
        leases[id]?.expiryProposed = proposed
        checkExpiry(id, proposed: proposed)
    }

    private func checkExpiry(_ id: Int64, proposed: Nanoseconds) {
        let until = leases[id]?.promisedUntil ?? 0
        require(
            proposed + Self.leaseTolerance >= until,
            "lease \(id) expired at \(proposed), and was promised until \(until)")
    }

    // MARK: Watchers

    /// Checks that a member publishes revisions without gaps. `last` is the previous one.
    func published(_ batch: EventBatch, after last: Int64, by member: MemberID) {
        require(
            batch.revision == last + 1,
            "member \(member) publishes revision \(batch.revision) after \(last)")
        if let problem = history.note(batch) { fail("member \(member): \(problem)") }
        checkScriptKeys(at: batch.revision)
    }
}
