// The plugins that the cluster shares: packages, numbered sets of bindings, and which set is active.
//
// A set takes effect at one position in the log. Every activation has an id, and a client's write carries the id of the
// activation whose plugins evaluated it. When the write is applied and another one is active by then, all members
// reject it alike, and the member that proposed it evaluates it again.

import DequeModule
import MoonraftBase
import MoonraftFormats
import MoonraftWire

/// The packages and sets of the cluster. An immutable copy can be read on any thread.
package struct PluginState: Sendable {
    // Limits. Replicated: they are constants of the product.
    /// The maximum number of bytes of all packages together.
    package static let maxBytes = 32 << 20
    /// The maximum number of bytes in one chunk of a package.
    package static let maxChunkBytes = 1 << 20
    package static let maxChunks = 64
    package static let maxBindingBytes = 256 << 10
    package static let maxPackages = 64
    package static let maxAuthorBytes = 256
    package static let maxMessageBytes = 1024
    /// Older sets are deleted, except those in use.
    package static let maxSets = 20
    /// How many steps back a rollback can go.
    package static let maxHistory = 8
    static let maxOutcomes = 8
    static let maxReasonBytes = 4096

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

    /// Makes the next commit write the numbers, in the present encoding.
    mutating func storeAgain() { if !isUnused { changes += 1 } }

    package var sortedSets: [PluginSetRecord] { sets.values.sorted { $0.number < $1.number } }
    /// Whether nothing has ever been stored.
    package var isUnused: Bool { lastOrder == 0 && lastSet == 0 && lastActivation == 0 }

    // MARK: Commands. An error changes nothing.

    /// Stores a chunk of a package. A chunk that is there already stays as it is.
    mutating func add(chunk data: [UInt8], _ index: Int, of count: Int, digest: String) throws(ApplyError) {
        guard Self.isDigest(digest), (1...Self.maxChunks).contains(count), (0..<count).contains(index),
            (1...Self.maxChunkBytes).contains(data.count)
        else { throw .malformed }
        if let known = packages[digest], known.chunks.count == count, known.chunks[index] != nil { return }
        var room = Self.maxBytes - data.count
        for package in packages.values { room -= package.size }
        // An upload that was abandoned, or whose sets are gone, makes room for a new one.
        let used = Set(sets.values.flatMap { $0.packages.map(\.digest) })
        let unused = packages.filter { !used.contains($0.key) && $0.key != digest }
            .sorted { $0.value.order < $1.value.order }
        var dropped: [String] = []
        for (key, package) in unused where room < 0 || packages.count - dropped.count >= 2 * Self.maxPackages {
            room += package.size
            dropped.append(key)
        }
        if room < 0 || packages.count - dropped.count >= 2 * Self.maxPackages { throw .pluginsTooLarge }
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
        guard !new.packages.isEmpty, new.packages.count <= Self.maxPackages,
            new.bindings.utf8.count <= Self.maxBindingBytes,
            new.author.utf8.count <= Self.maxAuthorBytes, new.message.utf8.count <= Self.maxMessageBytes,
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
    mutating func vote(_ id: UInt64, by member: MemberID, rejection: String) throws(ApplyError) -> PluginActivation? {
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
        _ id: UInt64, members: some Sequence<MemberID>, absent: [MemberID], by member: MemberID, rejection: String,
        revision: Int64
    ) -> PluginActivation? {
        guard var vote = pending, vote.id == id else { return nil }
        if !rejection.isEmpty { return fail(member, rejection) }
        guard members.allSatisfy({ vote.agreed.contains($0) || absent.contains($0) }) else { return nil }
        if vote.isRollback {
            _ = history.popLast()
        } else {
            history.append(active)
            if history.count > Self.maxHistory { history.removeFirst() }
        }
        active = vote.set
        activation = vote.id
        vote.revision = revision
        if vote.set != 0 { head = vote.set }
        return end(vote)
    }

    private mutating func fail(_ member: MemberID, _ reason: String) -> PluginActivation? {
        guard var vote = pending else { return nil }
        vote.member = member
        vote.reason = Self.shortened(reason)
        return end(vote)
    }

    private mutating func end(_ vote: PluginActivation) -> PluginActivation {
        pending = nil
        outcomes.append(vote)
        if outcomes.count > Self.maxOutcomes { outcomes.removeFirst() }
        changes += 1
        deleteOldSets()
        return vote
    }

    /// A rollback must find its set, so the history is kept.
    private mutating func deleteOldSets() {
        let kept = Set(history + [active, head, pending?.set ?? 0])
        for number in sets.keys.sorted() where sets.count > Self.maxSets && !kept.contains(number) {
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
        text.utf8.count <= maxReasonBytes
            ? text : String(decoding: text.utf8.prefix(maxReasonBytes), as: UTF8.self)
    }

    // MARK: Records

    mutating func restore(_ set: PluginSetRecord) { sets[set.number] = set }

    mutating func restore(_ package: StoredPackage, digest: String) { packages[digest] = package }

    mutating func restore(_ numbers: Format_PluginNumbers) {
        head = numbers.head
        active = numbers.active
        activation = numbers.activation
        history = Deque(numbers.history)
        pending = numbers.hasPending ? PluginActivation(proto: numbers.pending) : nil
        outcomes = Deque(numbers.outcomes.map(PluginActivation.init(proto:)))
        lastSet = numbers.lastSet
        lastActivation = numbers.lastActivation
        lastOrder = numbers.lastOrder
    }

    /// Everything but the sets and the packages.
    var numbers: Format_PluginNumbers {
        .with {
            $0.head = head
            $0.active = active
            $0.activation = activation
            $0.history = Array(history)
            if let pending { $0.pending = pending.proto }
            $0.outcomes = outcomes.map(\.proto)
            $0.lastSet = lastSet
            $0.lastActivation = lastActivation
            $0.lastOrder = lastOrder
        }
    }
}

// The cluster's plugins in the backend. Bucket `plugins`:
//
//   key                        value
//   numbers                    PluginNumbers of proto/formats/state.proto
//   set/NUMBER                 moonraftpb.PluginSet; 16 hexadecimal digits
//   piece/DIGEST/INDEX/COUNT   PluginChunk; two hexadecimal digits each

extension PluginState {
    private static let numbersKey = "numbers"
    private static let setPrefix = "set/"
    private static let chunkPrefix = "piece/"

    /// The changes of the backend that lead from `old` to this state, in key order.
    func changes(since old: PluginState) -> [BucketChange] {
        if old.changes == changes { return [] }
        var written: [BucketChange] = []
        func add(_ key: String, _ value: [UInt8]?) {
            written.append(BucketChange(bucket: .plugins, key: [UInt8](key.utf8), value: value))
        }
        add(Self.numbersKey, numbers.encoded)
        for digest in Set(old.packages.keys).union(packages.keys).sorted() {
            let was = old.packages[digest]
            let now = packages[digest]
            // With the same order it is the same upload, to which chunks were added.
            let known = was.map { Self.keys(of: $0, digest) } ?? [:]
            let wanted = now.map { Self.keys(of: $0, digest) } ?? [:]
            for key in Set(known.keys).union(wanted.keys).sorted() {
                guard let now, let index = wanted[key], let chunk = now.chunks[index] else {
                    add(key, nil)
                    continue
                }
                if was?.order == now.order, known[key] != nil { continue }
                let stored = Format_PluginChunk.with {
                    $0.order = now.order
                    $0.data = .init(chunk)
                }
                add(key, stored.encoded)
            }
        }
        for number in Set(old.sets.keys).union(sets.keys).sorted() where old.sets[number] != sets[number] {
            add(Self.setPrefix + Self.hex(number, 16), sets[number]?.encoded)
        }
        return written
    }

    /// The keys of the chunks that have arrived, with their indexes.
    private static func keys(of package: StoredPackage, _ digest: String) -> [String: Int] {
        var keys: [String: Int] = [:]
        for (index, chunk) in package.chunks.enumerated() where chunk != nil {
            keys["\(chunkPrefix)\(digest)/\(hex(UInt64(index), 2))/\(hex(UInt64(package.chunks.count), 2))"] = index
        }
        return keys
    }

    private static func hex(_ number: UInt64, _ width: Int) -> String {
        let digits = String(number, radix: 16)
        return String(repeating: "0", count: max(0, width - digits.count)) + digits
    }

    /// Takes one pair of bucket `plugins`. Ignores unknown keys.
    ///
    /// - Returns: false when the pair is malformed.
    package mutating func read(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) -> Bool {
        let name = String(decoding: key, as: UTF8.self)
        if name == Self.numbersKey {
            guard let numbers = try? Format_PluginNumbers(decoding: value) else { return false }
            restore(numbers)
        } else if name.hasPrefix(Self.setPrefix) {
            guard let set = try? PluginSetRecord(value), name == Self.setPrefix + Self.hex(set.number, 16) else {
                return false
            }
            restore(set)
        } else if name.hasPrefix(Self.chunkPrefix) {
            let parts = name.dropFirst(Self.chunkPrefix.count).split(separator: "/")
            guard parts.count == 3, let index = Int(parts[1], radix: 16), let count = Int(parts[2], radix: 16),
                (1...Self.maxChunks).contains(count), (0..<count).contains(index)
            else { return false }
            guard let chunk = try? Format_PluginChunk(decoding: value) else { return false }
            let digest = String(parts[0])
            var package =
                packages[digest] ?? StoredPackage(chunks: Array(repeating: nil, count: count), order: chunk.order)
            guard package.chunks.count == count, package.order == chunk.order else { return false }
            package.chunks[index] = Array(chunk.data)
            restore(package, digest: digest)
        }
        return true
    }

    /// Everything, for the hash of the state.
    var hashedBytes: [UInt8] {
        var bytes = numbers.encoded + sortedSets.flatMap(\.encoded)
        for (digest, package) in packages.sorted(by: { $0.key < $1.key }) {
            bytes += digest.utf8
            for chunk in package.chunks { bytes += chunk.map { [1] + $0 } ?? [0] }
        }
        return bytes
    }
}
