// Random writes, deletes and compactions, on the index and on a sorted array. The index grows and shrinks in waves, so
// leaves split and merge, and keys get new neighbours all the time.

import MoonraftTestScale
import Testing

@testable import MoonraftMVCC

private struct IndexTrial {
    var index = KeyIndex(chunkBytes: 1 << 16)
    /// In key order, each with its versions, oldest first.
    var model: [(key: Bytes, versions: [KeyMetadata])] = []
    var random: SeededGenerator
    var main: Int64
    let stem: Bytes

    init(seed: UInt64, stemLength: Int) {
        random = SeededGenerator(seed)
        main = [1, 1 << 32 - 500, 1 << 56 - 500, .max - 1_000_000][Int(seed % 4)]
        stem = (0..<stemLength).map { UInt8(truncatingIfNeeded: $0) }
    }

    mutating func below(_ limit: Int) -> Int { Int(random.next() % UInt64(limit)) }

    /// Every length from no bits to all of them is equally likely.
    mutating func number(bits: Int) -> Int64 { Int64(bitPattern: random.next() >> (64 - below(bits + 1))) }

    /// Mostly a relative of a key that exists: itself, a prefix, an extension or a sibling.
    mutating func someKey() -> Bytes {
        var key = model.isEmpty || below(10) == 0 ? stem : model[below(model.count)].key
        if below(5) == 0 { return key }
        key.removeLast(below(30) == 0 ? below(key.count + 1) : min(key.count, below(4)))
        if below(100) == 0 { key += stem.prefix(300) }
        for _ in 0..<below(5) { key.append([0, 0, 1, 0x80, 0xFF][below(5)]) }
        return key
    }

    func search(_ key: Bytes) -> (position: Int, found: Bool) {
        var low = 0
        var high = model.count
        while low < high {
            let middle = (low + high) / 2
            if model[middle].key.isBefore(key) { low = middle + 1 } else { high = middle }
        }
        return (low, low < model.count && !key.isBefore(model[low].key))
    }

    mutating func write() {
        let key = someKey()
        main += 1
        let new = KeyMetadata(
            createRevision: below(2) == 0 ? main : number(bits: 64), modRevision: main, modSub: number(bits: 32),
            version: number(bits: 63), lease: number(bits: 64), recordSize: Int(number(bits: 32)))
        let (position, exists) = search(key)
        if !exists { model.insert((key, []), at: position) }
        model[position].versions.append(new)
        key.withUnsafeBytes { key in
            let (place, found) = index.locate(key)
            must(found == exists)
            if found {
                index.replace(
                    place, revision: new.revision, create: new.createRevision, version: new.version, lease: new.lease,
                    recordSize: new.recordSize)
            } else {
                index.insert(
                    key, at: place, revision: new.revision, create: new.createRevision, version: new.version,
                    lease: new.lease, recordSize: new.recordSize)
            }
        }
    }

    mutating func deleteRange() {
        let key = someKey()
        let first = search(key).position
        let last = min(model.count, first + 1 + below(below(10) == 0 ? 150 : 20))
        let end = last == model.count ? [0] : model[last].key
        // As an end, this key means that there is none.
        if end == [0] && last < model.count { return }
        main += 1
        let tombstone = KeyMetadata(
            createRevision: 0, modRevision: main, modSub: 0, version: 0, lease: 0, recordSize: 9)
        var expected: [Bytes] = []
        var total = LiveTotal()
        for position in first..<last {
            guard let newest = model[position].versions.last, newest.version != 0 else { continue }
            let length = model[position].key.count
            total &+= LiveTotal(keys: 1, bytes: length + newest.valueLength(keyLength: length))
            expected.append(model[position].key)
            model[position].versions.append(tombstone)
        }
        var deleted: [Bytes] = []
        key.withUnsafeBytes { key in
            end.withUnsafeBytes { end in
                must(index.liveTotal(key, end) == total && index.liveCount(key, end) == total.keys)
                index.tombstoneRange(key, end) { key, _ in
                    deleted.append(Bytes(key))
                    return (tombstone.revision, tombstone.recordSize)
                }
            }
        }
        must(deleted == expected)
    }

    mutating func compact() {
        let revision = main - Int64(below(10))
        var expected: [Revision] = []
        for position in model.indices {
            let versions = model[position].versions
            guard var kept = versions.lastIndex(where: { $0.modRevision <= revision }) else { continue }
            if versions[kept].version == 0 && versions[kept].modRevision < revision { kept += 1 }
            expected += versions[..<kept].map(\.revision)
            model[position].versions.removeFirst(kept)
        }
        model.removeAll { $0.versions.isEmpty }
        var removed: [Revision] = []
        var next: Bytes? = []
        while let key = next {
            next = index.compactLeaf(at: key, revision: revision, maxLeaves: 2, removed: &removed).next
        }
        must(removed == expected)
    }

    func compare() {
        let places = index.checked()
        must(places.count == model.count)
        for (place, (key, versions)) in zip(places, model) {
            must(!place.key.isBefore(key) && !key.isBefore(place.key))
            let entry = key.withUnsafeBytes { index.find($0) }
            must(entry?.metadata == versions.last && entry?.older.count == versions.count - 1)
            for old in versions {
                must(entry?.version(at: old.modRevision).map { $0 == (old.revision, old.version == 0) } == true)
            }
        }
    }

    mutating func saveAndLoad() {
        var loader = IndexLoader(configuration: MVCCConfiguration())
        _ = index.writeBlocks(from: [], maxItems: .max, blockBytes: 1024) { must(loader.add($0)) }
        index = loader.contents.index
        compare()
    }

    mutating func wave(writes: Int) {
        for _ in 0..<writes { write() }
        compare()
        for _ in 0..<2 {
            for _ in 0..<model.count / 15 { below(4) == 0 ? write() : deleteRange() }
            compact()
            compare()
        }
    }
}

private let seeds: Range<UInt64> = 0..<scaled(1, long: 4)

@Suite struct IndexModelTests {
    @Test(arguments: [0, 30, IndexLeaf.longKey - 3, 300, KeyArena.largestClass], seeds)
    func agreesWithASortedArray(stemLength: Int, seed: UInt64) {
        var trial = IndexTrial(seed: seed, stemLength: stemLength)
        for _ in 0..<3 { trial.wave(writes: 600) }
    }

    @Test(arguments: [0, 30, IndexLeaf.longKey - 3, KeyArena.largestClass], seeds)
    func aSavedIndexIsTheSameAndTakesMoreChanges(stemLength: Int, seed: UInt64) {
        var trial = IndexTrial(seed: seed, stemLength: stemLength)
        trial.saveAndLoad()
        for _ in 0..<500 { trial.write() }
        trial.deleteRange()
        trial.saveAndLoad()
        trial.wave(writes: 200)
        trial.saveAndLoad()
    }

    @Test func damagedBlocksNeverMakeABrokenTree() {
        var trial = IndexTrial(seed: 4, stemLength: 5)
        for _ in 0..<150 { trial.write() }
        var whole = Bytes()
        _ = trial.index.writeBlocks(from: [], maxItems: .max, blockBytes: 1024) { whole += $0 }
        var rejected = 0
        for _ in 0..<300 {
            var damaged = whole
            damaged[trial.below(whole.count)] = UInt8(trial.below(256))
            var loader = IndexLoader(configuration: MVCCConfiguration())
            if !damaged.withUnsafeBytes({ loader.add($0) }) { rejected += 1 }
            loader.contents.index.checked()
        }
        #expect(rejected > 0)
    }

    @Test func agreesWhenInnerNodesSplit() {
        var trial = IndexTrial(seed: 5, stemLength: 20)
        while trial.index.depth < 2 { trial.write() }
        for _ in 0..<2 { trial.wave(writes: 4_000) }
    }
}
