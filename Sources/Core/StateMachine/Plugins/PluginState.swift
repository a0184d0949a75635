// The plugins that the cluster shares: packages, numbered sets of bindings, and which set is active.
//
// A set takes effect at one position in the log. Every activation has an id, and a client's write carries the id of the
// activation whose plugins evaluated it. When the write is applied and another one is active by then, all members
// reject it alike, and the member that proposed it evaluates it again.

import DequeModule
import MoonraftKVCodec

/// The packages and sets of the cluster. An immutable copy can be read on any thread.
package struct PluginState: Sendable {
    // Limits. Replicated: they are constants of the product.
    /// The maximum number of bytes of all packages together.
    package static let maximumBytes = 32 << 20
    /// The maximum number of bytes in one chunk of a package.
    package static let maximumChunkBytes = 1 << 20
    package static let maximumChunks = 64
    package static let maximumBindingBytes = 256 << 10
    package static let maximumPackages = 64
    package static let maximumAuthorBytes = 256
    package static let maximumMessageBytes = 1024
    /// Older sets are deleted, except those in use.
    package static let maximumSets = 20
    /// How many steps back a rollback can go.
    package static let maximumHistory = 8
    static let maximumOutcomes = 8
    static let maximumReasonBytes = 4096

    package private(set) var sets: [UInt64: PluginSetRecord] = [:]
    /// By digest.
    package private(set) var packages: [String: StoredPackage] = [:]
    /// The set that was pushed or activated last. The next push builds on it.
    package private(set) var head: UInt64 = 0
    /// The active set; 0 for none.
    package private(set) var active: UInt64 = 0
    /// The id of the activation that activated `active`; 0 before the first one.
    package private(set) var activation: UInt64 = 0
    /// The sets that were active before, oldest first.
    package private(set) var history: Deque<UInt64> = []
    /// The activation in progress.
    package private(set) var pending: PluginActivation?
    /// The last activations that have ended, oldest first.
    package private(set) var outcomes: Deque<PluginActivation> = []
    private var lastSet: UInt64 = 0
    private var lastActivation: UInt64 = 0
    private var lastOrder: UInt64 = 0
    /// Grows with every change on this member. Not replicated.
    package private(set) var changes: UInt64 = 0

    package init() {}

    package var sortedSets: [PluginSetRecord] { sets.values.sorted { $0.number < $1.number } }
    /// Whether nothing has ever been stored.
    package var isUnused: Bool { lastOrder == 0 && lastSet == 0 && lastActivation == 0 }

    // MARK: Commands. An error changes nothing.

    /// Stores a chunk of a package. A chunk that is there already stays as it is.
    mutating func add(chunk data: [UInt8], _ index: Int, of count: Int, digest: String) throws(ApplyError) {
        guard Self.isDigest(digest), (1...Self.maximumChunks).contains(count), (0..<count).contains(index),
            (1...Self.maximumChunkBytes).contains(data.count)
        else { throw .malformed }
        if let known = packages[digest], known.chunks.count == count, known.chunks[index] != nil { return }
        var room = Self.maximumBytes - data.count
        for package in packages.values { room -= package.size }
        // An upload that was abandoned, or whose sets are gone, makes room for a new one.
        let used = Set(sets.values.flatMap { $0.packages.map(\.digest) })
        let unused = packages.filter { !used.contains($0.key) && $0.key != digest }
            .sorted { $0.value.order < $1.value.order }
        var dropped: [String] = []
        for (key, package) in unused where room < 0 || packages.count - dropped.count >= 2 * Self.maximumPackages {
            room += package.size
            dropped.append(key)
        }
        if room < 0 || packages.count - dropped.count >= 2 * Self.maximumPackages { throw .pluginsTooLarge }
        for key in dropped { packages[key] = nil }
        // A different count means that another client splits the same files differently.
        if packages[digest]?.chunks.count != count {
            lastOrder += 1
            packages[digest] = StoredPackage(chunks: Array(repeating: nil, count: count), order: lastOrder)
        }
        packages[digest]?.chunks[index] = data
        changes += 1
    }

    /// Adds a set.
    ///
    /// - Parameter base: the head on which the client has built the set; nil for any.
    /// - Returns: the number of the set.
    mutating func add(_ new: PluginSetRecord, base: UInt64?) throws(ApplyError) -> UInt64 {
        guard !new.packages.isEmpty, new.packages.count <= Self.maximumPackages,
            new.bindings.utf8.count <= Self.maximumBindingBytes,
            new.author.utf8.count <= Self.maximumAuthorBytes, new.message.utf8.count <= Self.maximumMessageBytes,
            Set(new.packages.map { [$0.name, $0.shadow] }).count == new.packages.count
        else { throw .malformed }
        if let base, base != head { throw .pluginSetOutdated }
        guard new.packages.allSatisfy({ packages[$0.digest]?.isComplete == true }) else { throw .pluginPackageMissing }
        var set = new
        lastSet += 1
        set.number = lastSet
        sets[lastSet] = set
        head = lastSet
        changes += 1
        deleteOldSets()
        return lastSet
    }

    /// The target of an activation.
    package enum Target: Equatable, Sendable {
        case set(UInt64)
        case head
        case previous
        case none
    }

    /// Begins an activation.
    ///
    /// - Returns: the activation. It is the current one if the set is active already.
    mutating func activate(_ target: Target) throws(ApplyError) -> PluginActivation {
        if pending != nil { throw .pluginActivationUnderWay }
        let number: UInt64
        switch target {
        case .set(let wanted): number = wanted
        case .head: number = head
        case .none: number = 0
        case .previous:
            guard let last = history.last else { throw .pluginSetNotFound }
            number = last
        }
        if target == .head && head == 0 || number != 0 && sets[number] == nil { throw .pluginSetNotFound }
        if number == active {
            var present = outcomes.last { $0.id == activation } ?? PluginActivation(id: activation, set: number)
            // Signals that there is nothing to wait for.
            present.revision = max(1, present.revision)
            return present
        }
        lastActivation += 1
        let new = PluginActivation(id: lastActivation, set: number, isRollback: target == .previous)
        pending = new
        changes += 1
        return new
    }

    /// Counts the response of a member. A reason ends the activation.
    ///
    /// - Returns: the activation if it has ended.
    mutating func vote(_ id: UInt64, by member: UInt64, rejection: String) throws(ApplyError) -> PluginActivation? {
        guard var vote = pending, vote.id == id else { return nil }
        if !rejection.isEmpty { return fail(member, rejection) }
        if vote.agreed.contains(member) { return nil }
        vote.agreed.append(member)
        vote.agreed.sort()
        pending = vote
        changes += 1
        return nil
    }

    /// Activates the pending set if all members agree except `absent`. They load it when they return.
    ///
    /// - Returns: the activation if it has ended.
    mutating func conclude(
        _ id: UInt64, members: some Sequence<UInt64>, absent: [UInt64], by member: UInt64, rejection: String,
        revision: Int64
    ) -> PluginActivation? {
        guard var vote = pending, vote.id == id else { return nil }
        if !rejection.isEmpty { return fail(member, rejection) }
        guard members.allSatisfy({ vote.agreed.contains($0) || absent.contains($0) }) else { return nil }
        if vote.isRollback {
            _ = history.popLast()
        } else {
            history.append(active)
            if history.count > Self.maximumHistory { history.removeFirst() }
        }
        active = vote.set
        activation = vote.id
        vote.revision = revision
        if vote.set != 0 { head = vote.set }
        return end(vote)
    }

    private mutating func fail(_ member: UInt64, _ reason: String) -> PluginActivation? {
        guard var vote = pending else { return nil }
        vote.member = member
        vote.reason = Self.shortened(reason)
        return end(vote)
    }

    private mutating func end(_ vote: PluginActivation) -> PluginActivation {
        pending = nil
        outcomes.append(vote)
        if outcomes.count > Self.maximumOutcomes { outcomes.removeFirst() }
        changes += 1
        deleteOldSets()
        return vote
    }

    /// A rollback must find its set, so the history is kept.
    private mutating func deleteOldSets() {
        let kept = Set(history + [active, head, pending?.set ?? 0])
        for number in sets.keys.sorted() where sets.count > Self.maximumSets && !kept.contains(number) {
            sets[number] = nil
        }
    }

    /// `sha256:` and 64 digits. It is part of a key in the backend.
    private static func isDigest(_ text: String) -> Bool {
        text.utf8.count == 71 && text.hasPrefix("sha256:")
            && text.utf8.dropFirst(7).allSatisfy {
                (UInt8(ascii: "0")...UInt8(ascii: "9")).contains($0)
                    || (UInt8(ascii: "a")...UInt8(ascii: "f")).contains($0)
            }
    }

    private static func shortened(_ text: String) -> String {
        text.utf8.count <= maximumReasonBytes
            ? text : String(decoding: text.utf8.prefix(maximumReasonBytes), as: UTF8.self)
    }

    // MARK: Records

    mutating func restore(_ set: PluginSetRecord) { sets[set.number] = set }

    mutating func restore(_ package: StoredPackage, digest: String) { packages[digest] = package }

    /// {1 head, 2 active, 3 activation, 4 history*, 5 pending, 6 outcomes*, 7 to 9 the last numbers given}.
    mutating func restore(_ bytes: UnsafeRawBufferPointer) throws(ApplyError) {
        try readFields(bytes) { (reader, tag) throws(DecodeError) in
            func activation() throws(DecodeError) -> PluginActivation {
                guard let activation = try? PluginActivation(try reader.slice(tag)) else { throw .truncated }
                return activation
            }
            switch tag.field {
            case 1: head = try reader.uint64(tag)
            case 2: active = try reader.uint64(tag)
            case 3: self.activation = try reader.uint64(tag)
            case 4: history.append(try reader.uint64(tag))
            case 5: pending = try activation()
            case 6: outcomes.append(try activation())
            case 7: lastSet = try reader.uint64(tag)
            case 8: lastActivation = try reader.uint64(tag)
            case 9: lastOrder = try reader.uint64(tag)
            default: try reader.skip(tag)
            }
        }
    }

    func encodeNumbers(into writer: inout ByteWriter) {
        writer.uint64(1, head)
        writer.uint64(2, active)
        writer.uint64(3, activation)
        for number in history {
            // Written also when it is 0, which stands for no plugins.
            writer.tag(4, 0)
            writer.varint(number)
        }
        if let pending { writer.nested(5) { pending.encode(into: &$0) } }
        for outcome in outcomes { writer.nested(6) { outcome.encode(into: &$0) } }
        writer.uint64(7, lastSet)
        writer.uint64(8, lastActivation)
        writer.uint64(9, lastOrder)
    }
}
