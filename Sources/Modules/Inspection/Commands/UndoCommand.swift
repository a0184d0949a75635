import ArgumentParser
import FoundationEssentials
import Glibc
import Moonraft
import MoonraftAdminWire
import MoonraftBase
import MoonraftCommandKit
import MoonraftProgress
import MoonraftText
import MoonraftWire
import SwiftProtobuf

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
        let previewed = try await previewedKeys(session)
        let rules = UndoPlan.LeaseRules(includesLive: liveLeases, makesPermanent: withoutLeases)
        var plan = UndoPlan(rules: rules, previewRevision: previewRevision)
        var writer = UndoWriter(session, keysPerSecond: rate)
        try await compare(then, with: previewed, now: now, &plan, &writer, session)
        try preview(plan, to: then.header.revision, session)
        if plan.stepCount == 0 { return }
        if then.pairs.count == 0 {
            session.warn("Warning: none of these keys existed at that point, so the undo deletes all of them")
        }

        let again = "--to r\(then.header.revision) --previewed-at \(previewRevision)"
        if dryRun { return session.warn("To write exactly this, replace --to and --dry-run by: \(again)") }
        if writer.doneCount > 0 { session.warn("Done already: \(counted(writer.doneCount, "key"))") }
        if writer.remainingCount > writer.batchKeys(for: plan) {
            session.warn("This takes several transactions. It is not atomic, so clients can see a part of it")
        }
        try confirm(session)
        session.warn("If it is interrupted, continue it with: \(again)")
        do throws(CommandError) {
            try await writer.run(batchKeys: writer.batchKeys(for: plan))
        } catch {
            try report(writer, of: plan, session)
            throw error
        }
        try await writer.verify(in: keys(at: 0, session, ifCompacted: "The writes are done, but not verified.").pairs)
        try report(writer, of: plan, session)
        if writer.doneCount < plan.stepCount { throw CommandError(.error, "some keys were not undone") }
    }

    /// Gives each key that differs to the plan, and each step of the plan to the writer.
    ///
    /// - Parameter previewed: nil if the preview is of the keys as they are now.
    private func compare(
        _ then: Keys, with previewed: Keys?, now: Keys, _ plan: inout UndoPlan, _ writer: inout UndoWriter,
        _ session: Session
    ) async throws(CommandError) {
        let seen = previewed ?? now
        var derived = await DerivedKeyFilter(session, askingAbout: range.key)
        var hasEnded: [Int64: Bool] = [0: false]
        while let key = try [then.pairs.nextRank(), seen.pairs.nextRank()].compactMap(\.self)
            .min(by: { $0.lexicographicallyPrecedes($1) })
        {
            let difference = try UndoPlan.Step(key: Data(key), now: seen.pairs.take(key), then: then.pairs.take(key))
            if derived.omits(difference.key) || difference.isDone(in: difference.now) { continue }
            let lease = difference.then?.lease ?? 0
            if hasEnded[lease] == nil { hasEnded[lease] = try await hasExpired(lease, session) }
            guard let step = try plan.add(difference, hasLeaseEnded: hasEnded[lease] == true) else { continue }
            try writer.add(step, present: previewed == nil ? step.now : now.pairs.take(key))
        }
    }

    // MARK: Reading

    /// The selected keys at the revision of the header. They are copied, so that a compaction cannot end a long undo.
    private struct Keys {
        var header = Etcdserverpb_ResponseHeader()
        let pairs = SortedSpool<Mvccpb_KeyValue>()

        func add(_ more: [Mvccpb_KeyValue]) throws(CommandError) {
            for pair in more { try pairs.append(pair, rank: Array(pair.key)) }
        }
    }

    private func oldKeys(at point: RestorePoint, _ session: Session) async throws(CommandError) -> Keys {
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

    private func archivedKeys(at point: RestorePoint) async throws(CommandError) -> Keys {
        let options =
            ["--to=\(point)"] + (prefix.bytes.isEmpty ? [] : ["--prefix=\(Base64.encode(prefix.bytes))"])
            + match.map { "--match=\($0)" }
        let file = try await archive.read(["keys"] + options, for: "undo")
        defer { fclose(file) }
        let unreadable = CommandError(.error, "the keys of the archive cannot be read")
        var keys = Keys()
        var hasHeader = false
        while let field = Self.nextField(in: file) {
            guard let part = try? Etcdserverpb_RangeResponse(serializedBytes: field) else { throw unreadable }
            if part.hasHeader {
                keys.header = part.header
                hasHeader = true
            }
            try keys.add(part.kvs)
        }
        guard hasHeader, ferror(file) == 0 else { throw unreadable }
        return keys
    }

    /// The next field of a long message whose fields are numbers and messages. Each can be decoded as a message of the same type.
    private static func nextField(in file: UnsafeMutablePointer<FILE>) -> [UInt8]? {
        var field: [UInt8] = []
        func varint() -> Int {
            var value = 0
            for shift in stride(from: 0, to: 63, by: 7) {
                guard let byte = UInt8(exactly: getc(file)) else { break }
                field.append(byte)
                value |= Int(byte & 0x7F) << shift
                if byte < 0x80 { break }
            }
            return value
        }
        let hasLength = varint() & 7 == 2
        let number = varint()
        if hasLength {
            field += [UInt8](unsafeUninitializedCapacity: number) { $1 = fread($0.baseAddress, 1, number, file) }
        }
        return field.isEmpty ? nil : field
    }

    private var range: Etcdserverpb_RangeRequest {
        .with {
            $0.key = Data(prefix.bytes.isEmpty ? [0] : prefix.bytes)
            $0.rangeEnd = KeySpan.prefixEnd(Data(prefix.bytes))
        }
    }

    /// The keys that an earlier preview has seen; nil without one, or if its revision has been compacted.
    private func previewedKeys(_ session: Session) async throws(CommandError) -> Keys? {
        guard let previewedAt else { return nil }
        do throws(CommandError) {
            return try await selectedKeys(at: previewedAt, session)
        } catch {
            guard error.cause == .compacted else { throw error }
            session.warn(
                "Warning: the preview's revision has been compacted, so keys that were deleted since then return too")
            return nil
        }
    }

    private func keys(at revision: Int64, _ session: Session, ifCompacted advice: String) async throws(CommandError)
        -> Keys
    {
        do throws(CommandError) {
            return try await selectedKeys(at: revision, session)
        } catch {
            throw error.cause == .compacted ? CommandError(error.code, error.message, hint: advice) : error
        }
    }

    /// - Parameter revision: 0 is the current one.
    private func selectedKeys(at revision: Int64, _ session: Session) async throws(CommandError) -> Keys {
        var request = range
        request.revision = revision
        request.limit = Self.pageKeys
        // Patterns often select a tiny part of their prefix.
        request.keysOnly = !match.isEmpty
        var result = Keys()
        while true {
            let page: Etcdserverpb_RangeResponse = try await session.call(.range, request)
            if request.revision == 0 { request.revision = page.header.revision }
            result.header = page.header
            result.header.revision = request.revision
            try result.add(request.keysOnly ? await matchingValues(of: page, at: request.revision, session) : page.kvs)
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

    private func hasExpired(_ lease: Int64, _ session: Session) async throws(CommandError) -> Bool {
        let request = Etcdserverpb_LeaseTimeToLiveRequest.with { $0.id = lease }
        let response: Etcdserverpb_LeaseTimeToLiveResponse = try await session.call(.leaseTimeToLive, request)
        return response.ttl < 0
    }

    // MARK: Talking

    private func preview(_ plan: UndoPlan, to then: Int64, _ session: Session) throws(CommandError) {
        for lines in [plan.stepLines, plan.omittedLines] { try list(lines, session) }
        session.line(
            "From revision \(plan.previewRevision) back to revision \(then): \(plan.createdCount) to create, "
                + "\(plan.stepCount - plan.createdCount - plan.deletedCount) to change, \(plan.deletedCount) to delete")
        if let live = plan.omittedCounts[.liveLease] {
            session.warn("Keys whose lease is alive are left out (\(live)); see --live-leases")
        }
        if let ended = plan.omittedCounts[.endedLease] {
            session.warn("Keys whose lease is gone are left out (\(ended)); see --without-leases")
        }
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

    private func report(_ writer: UndoWriter, of plan: UndoPlan, _ session: Session) throws(CommandError) {
        for lines in [writer.changed, writer.rejected, writer.altered] { try list(lines, session) }
        session.line("Undid \(writer.doneCount) of \(counted(plan.stepCount, "key"))")
    }

    private func list(_ lines: UndoPlan.Lines, _ session: Session) throws(CommandError) {
        let shown = dryRun ? lines.count : min(lines.count, Self.shownKeys)
        for _ in 0..<shown { session.line(try lines.next()?.value ?? "") }
        if shown < lines.count { session.line("  and \(lines.count - shown) more") }
    }
}
