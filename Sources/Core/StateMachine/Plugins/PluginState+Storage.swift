// The cluster's plugins in the backend. Bucket `plugins`:
//
//   key                        value
//   numbers                    PluginNumbers of proto/formats/state.proto
//   set/NUMBER                 moonraftpb.PluginSet; 16 hexadecimal digits
//   piece/DIGEST/INDEX/COUNT   PluginChunk; two hexadecimal digits each

import MoonraftFormats
import MoonraftWire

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
