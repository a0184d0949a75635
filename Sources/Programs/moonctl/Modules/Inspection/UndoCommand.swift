import ArgumentParser
import FoundationEssentials
import Glibc
import Moonraft
import MoonraftAdminWire
import MoonraftBase
import MoonraftProgress
import MoonraftText
import MoonraftWire

/// `undo`: makes the keys with a prefix what they were, in a running cluster.
struct UndoCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "undo", abstract: "Makes the keys with a prefix what they were at a time or a revision.",
        discussion: """
            It shows the difference, asks, and then writes new revisions, so watchers simply follow. A key that somebody \
            changes after the preview stays as it is, and so does a key with a lease. An undo of many keys takes several \
            transactions, so it is not atomic.

            EXAMPLES:
              # Before the wrong delete
              moonctl undo config/ --to '10m ago'
              # The history is compacted, so take the keys from the archive of backups
              moonctl undo config/ --to r1234 --from /var/backups/moonraft --identity key.txt
              # One namespace of Kubernetes
              moonctl undo /registry/ --to 1h --match '/registry/*/shop/*' --match /registry/namespaces/shop
            """)
    static let isDangerous = true

    private static let shownKeys = 20
    private static let pageKeys: Int64 = 500
    private static let clockToleranceSeconds: Int64 = 5

    @Argument(help: "The prefix. An empty one stands for all keys.") var prefix: RawArgument
    @Option(help: ArgumentHelp(RestorePoint.forms, valueName: "point")) var to: String
    @Option(
        help: ArgumentHelp("Only keys that match this pattern of the shell. Can be repeated.", valueName: "pattern"))
    var match: [String] = []
    @OptionGroup var archive: ArchiveFlags
    @Flag(help: "Also restore the keys whose lease is gone. They become permanent.") var withoutLeases = false
    @Flag(help: "Also undo the keys whose lease is alive. A lock can then get two holders.") var liveLeases = false
    @Option(help: ArgumentHelp("Write at most so many keys in a second.", valueName: "keys")) var rate: Int?
    @Option(
        help: ArgumentHelp("Continue the undo whose preview had this revision.", valueName: "revision"),
        transform: GoNumber.integer)
    var previewedAt: Int64?
    @Flag(help: "List all keys that differ, and write nothing.") var dryRun = false
    @Flag(help: "Do not ask.") var yes = false
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        guard let point = RestorePoint(to, now: Date().timeIntervalSince1970), point != .newest || archive.from != nil
        else {
            throw .badArguments("--to cannot be \"\(to)\". \(RestorePoint.forms)")
        }
        try archive.check()
        guard rate ?? 1 > 0, previewedAt ?? 1 > 0 else {
            throw .badArguments("--rate and --previewed-at must be at least 1")
        }
        let session = try Session(self, printing: nil)
        let then = try await oldKeys(at: point, session)
        let now = try await keys(at: 0, session, ifCompacted: "Run the command again.")
        try archive.check(cluster: then.header.clusterID, is: now.header.clusterID)
        let previewRevision = previewedAt ?? now.header.revision
        let previewed = try await previewedKeys(session) ?? now.kvs
        var derived = await DerivedKeyFilter(session, askingAbout: range.key)
        var plan = UndoPlan(
            now: previewed.filter { !derived.omits($0.key) }, then: then.kvs.filter { !derived.omits($0.key) })
        let rules = UndoPlan.LeaseRules(includesLive: liveLeases, makesPermanent: withoutLeases)
        plan.applyLeaseRules(rules, ended: try await expired(plan.leases, session))
        plan.omitChanges(after: previewRevision)
        preview(plan, from: previewRevision, to: then.header.revision, session)
        if plan.steps.isEmpty { return }
        if then.kvs.isEmpty {
            session.warn("Warning: none of these keys existed at that point, so the undo deletes all of them")
        }

        let again = "--to r\(then.header.revision) --previewed-at \(previewRevision)"
        if dryRun { return session.warn("To write exactly this, replace --to and --dry-run by: \(again)") }
        // Kubernetes expects each object to have a revision of its own.
        let isKubernetes = plan.steps.contains { $0.key.starts(with: "/registry/".utf8) }
        var writer = UndoWriter(session, batchKeys: isKubernetes ? 1 : UndoWriter.usualBatchKeys, keysPerSecond: rate)
        let remaining = writer.remaining(of: plan.steps, present: now.kvs)
        if writer.doneCount > 0 { session.warn("Done already: \(counted(writer.doneCount, "key"))") }
        if remaining.count > writer.batchKeys {
            session.warn("This takes several transactions. It is not atomic, so clients can see a part of it")
        }
        try confirm(session)
        session.warn("If it is interrupted, continue it with: \(again)")
        do throws(CommandError) {
            try await writer.run(remaining)
        } catch {
            report(writer, of: plan, session)
            throw error
        }
        try await writer.verify(in: keys(at: 0, session, ifCompacted: "The writes are done, but not verified.").kvs)
        report(writer, of: plan, session)
        if writer.doneCount < plan.steps.count { throw CommandError(.error, "some keys were not undone") }
    }

    // MARK: Reading

    private func oldKeys(at point: RestorePoint, _ session: Session) async throws(CommandError)
        -> Etcdserverpb_RangeResponse
    {
        let advice = "Name the archive of backups, or a backup file, with --from."
        if archive.from != nil { return try await archivedKeys(at: point) }
        guard case .time(let second) = point else {
            guard case .revision(let revision) = point else { throw .badArguments("--to needs a time or a revision") }
            return try await keys(at: revision, session, ifCompacted: advice)
        }
        let response = try await lookUp(second, session)
        guard !response.isAmbiguous else {
            throw CommandError(
                .error, "a clock of the cluster was wrong around \(point)",
                hint: "Find the revision with `moonctl history KEY`, and name a revision with --to.")
        }
        guard response.hasPoint else {
            throw CommandError(
                .error,
                "the cluster does not know its revision at \(point): it did not exist yet, or has no times from then",
                hint: "Name a later time, or a revision. Or: \(advice)")
        }
        // A time in this machine's future can only have been read from the cluster's clock.
        if second <= Self.currentSecond, try await hasWritesFromTheFuture(session) {
            throw CommandError(
                .error,
                "the cluster's clock is ahead of this machine's, so \(point) can mean any revision from "
                    + "r\(response.point.revision) to r\(response.header.revision)",
                hint:
                    "By the cluster's clock it is the first of them. Correct the wrong clock, or name a revision with --to."
            )
        }
        if response.point.time < second {
            session.warn(
                "The cluster no longer knows \(point) exactly, so this goes back to \(RestorePoint.time(response.point.time))"
            )
        }
        return try await keys(at: response.point.revision, session, ifCompacted: advice)
    }

    private func lookUp(_ second: Int64, _ session: Session) async throws(CommandError) -> Moonraftpb_HistoryResponse {
        let request = Moonraftpb_HistoryRequest.with {
            $0.key = range.key
            $0.time = second
        }
        return try await session.call(.history, request)
    }

    /// A leader whose clock is still ahead cannot know that, and would name too old a revision.
    private func hasWritesFromTheFuture(_ session: Session) async throws(CommandError) -> Bool {
        let future = Self.currentSecond + Self.clockToleranceSeconds
        let response = try await lookUp(future, session)
        // During a slow call, that second may have come.
        return response.hasPoint && response.point.revision < response.header.revision && Self.currentSecond < future
    }

    private static var currentSecond: Int64 { Int64(Date().timeIntervalSince1970) }

    private func archivedKeys(at point: RestorePoint) async throws(CommandError)
        -> Etcdserverpb_RangeResponse
    {
        let options =
            ["--to=\(point)"] + (prefix.bytes.isEmpty ? [] : ["--prefix=\(Base64.encode(prefix.bytes))"])
            + match.map { "--match=\($0)" }
        let bytes = try await archive.read(["keys"] + options, for: "undo")
        guard let response = try? Etcdserverpb_RangeResponse(serializedBytes: bytes), response.hasHeader else {
            throw CommandError(.error, "the keys of the archive cannot be read; choose a longer prefix")
        }
        return response
    }

    private var range: Etcdserverpb_RangeRequest {
        .with {
            $0.key = Data(prefix.bytes.isEmpty ? [0] : prefix.bytes)
            $0.rangeEnd = KeySpan.prefixEnd(Data(prefix.bytes))
        }
    }

    /// The keys that an earlier preview has seen; nil without one, or if its revision has been compacted.
    private func previewedKeys(_ session: Session) async throws(CommandError) -> [Mvccpb_KeyValue]? {
        guard let previewedAt else { return nil }
        do throws(CommandError) {
            return try await selectedKeys(at: previewedAt, session).kvs
        } catch {
            guard error.cause == .compacted else { throw error }
            session.warn(
                "Warning: the preview's revision has been compacted, so keys that were deleted since then return too")
            return nil
        }
    }

    private func keys(at revision: Int64, _ session: Session, ifCompacted advice: String) async throws(CommandError)
        -> Etcdserverpb_RangeResponse
    {
        do throws(CommandError) {
            return try await selectedKeys(at: revision, session)
        } catch {
            throw error.cause == .compacted ? CommandError(error.code, error.message, hint: advice) : error
        }
    }

    /// The selected keys at a revision, which the header of the result has. 0 is the current one.
    private func selectedKeys(at revision: Int64, _ session: Session) async throws(CommandError)
        -> Etcdserverpb_RangeResponse
    {
        var request = range
        request.revision = revision
        request.limit = Self.pageKeys
        // Patterns often select a tiny part of their prefix.
        request.keysOnly = !match.isEmpty
        var result = Etcdserverpb_RangeResponse()
        while true {
            let page: Etcdserverpb_RangeResponse = try await session.call(.range, request)
            if request.revision == 0 { request.revision = page.header.revision }
            result.header = page.header
            result.header.revision = request.revision
            result.kvs +=
                request.keysOnly ? try await matchingValues(of: page, at: request.revision, session) : page.kvs
            guard page.more, let last = page.kvs.last else { return result }
            request.key = last.key + [0]
        }
    }

    /// Reads each run of matching keys in a page with one request.
    private func matchingValues(of page: Etcdserverpb_RangeResponse, at revision: Int64, _ session: Session)
        async throws(CommandError) -> [Mvccpb_KeyValue]
    {
        let patterns = KeyPatterns(match)
        var pairs: [Mvccpb_KeyValue] = []
        for run in page.kvs.split(whereSeparator: { !patterns.selects($0.key) }) {
            let request = Etcdserverpb_RangeRequest.with {
                $0.key = run[run.startIndex].key
                $0.rangeEnd = run[run.endIndex - 1].key + [0]
                $0.revision = revision
            }
            let response: Etcdserverpb_RangeResponse = try await session.call(.range, request)
            pairs += response.kvs
        }
        return pairs
    }

    private func expired(_ leases: Set<Int64>, _ session: Session) async throws(CommandError) -> Set<Int64> {
        var expired: Set<Int64> = []
        for id in leases {
            let request = Etcdserverpb_LeaseTimeToLiveRequest.with { $0.id = id }
            let response: Etcdserverpb_LeaseTimeToLiveResponse = try await session.call(.leaseTimeToLive, request)
            if response.ttl < 0 { expired.insert(id) }
        }
        return expired
    }

    // MARK: Talking

    private func preview(_ plan: UndoPlan, from now: Int64, to then: Int64, _ session: Session) {
        func size(_ pair: Mvccpb_KeyValue?) -> String { ByteSize.text(UInt64(pair?.value.count ?? 0)) }
        func change(_ step: UndoPlan.Step) -> String {
            if step.now == nil { return "+ \(Self.name(step)) (\(size(step.then)))" }
            return step.then == nil
                ? "- \(Self.name(step))" : "~ \(Self.name(step)) (\(size(step.now)) to \(size(step.then)))"
        }
        list(plan.steps, session) { change($0) + ($0.hasLease ? ", although its lease is alive" : "") }
        list(plan.omitted, session) { Self.line(for: $0.step, $0.reason) }
        let created = plan.steps.count { $0.now == nil }
        let deleted = plan.steps.count { $0.then == nil }
        session.line(
            "From revision \(now) back to revision \(then): \(created) to create, "
                + "\(plan.steps.count - created - deleted) to change, \(deleted) to delete")
        let live = plan.omitted.count { $0.reason == .liveLease }
        let ended = plan.omitted.count { $0.reason == .endedLease }
        if live > 0 { session.warn("Keys whose lease is alive are left out (\(live)); see --live-leases") }
        if ended > 0 { session.warn("Keys whose lease is gone are left out (\(ended)); see --without-leases") }
    }

    private static func line(for step: UndoPlan.Step, _ omission: UndoPlan.Omission) -> String {
        let reason =
            switch omission {
            case .liveLease: "its lease is alive"
            case .endedLease: "its lease is gone"
            case .changedSincePreview: "it has changed since the preview"
            }
        return "! \(name(step)) stays as it is, because \(reason)"
    }

    private func confirm(_ session: Session) throws(CommandError) {
        if yes { return }
        guard isatty(STDIN_FILENO) == 1 else {
            throw CommandError(.error, "nothing was written", hint: "Add --yes, because there is no terminal to ask.")
        }
        guard Terminal.confirm("Write these changes?") else {
            throw CommandError(.error, "nothing was written")
        }
    }

    private func report(_ writer: UndoWriter, of plan: UndoPlan, _ session: Session) {
        list(writer.changed, session) { Self.line(for: $0, .changedSincePreview) }
        list(writer.rejected, session) { "! \(Self.name($0.step)) was rejected: \($0.reason)" }
        list(writer.altered, session) {
            "! \(Self.name($0)) was written, but is not what it was; a plugin may have changed the write"
        }
        session.line("Undid \(writer.doneCount) of \(counted(plan.steps.count, "key"))")
    }

    private func list<Item>(_ items: [Item], _ session: Session, _ line: (Item) -> String) {
        let shown = items.prefix(dryRun ? .max : Self.shownKeys)
        for item in shown { session.line(line(item)) }
        if shown.count < items.count { session.line("  and \(items.count - shown.count) more") }
    }

    private static func name(_ step: UndoPlan.Step) -> String { TerminalText.escaped(step.key) }
}
