// A disk that fails in every way that the rules of `Disk` allow. Any subset of the sectors that were not synced may
// be lost. Directory entries that were not synced are lost from the last one backwards. An operation fails when
// requested.

import MoonraftDisk

/// One member's disk. It outlives the member's process.
final class SimulatedDisk: Disk {
    static let sectorBytes = 512
    static let inputOutputError: Int32 = 5
    static let noSpace: Int32 = 28
    private static let noSuchFile: Int32 = 2
    private static let exists: Int32 = 17

    private final class File {
        var bytes: [UInt8] = []
        var durableSize = 0
        /// The durable content of each sector that was written since the last sync.
        var before: [Int: [UInt8]] = [:]
        /// After a failed sync, Linux treats all pages as clean: later syncs succeed but write nothing. These
        /// sectors stay lost until they are written again.
        var forgotten: Set<Int> = []
        /// The data that the last write added, without the zeros after it.
        var lastChange = 0..<0

        func noteChange(to source: UnsafeRawBufferPointer, at start: Int) {
            // Whole words, because this runs for every write.
            var first = 0
            var end = source.count & ~7
            while end > 0, source.loadUnaligned(fromByteOffset: end - 8, as: UInt64.self) == 0 { end -= 8 }
            bytes.withUnsafeBytes { old in
                while first < end,
                    old.loadUnaligned(fromByteOffset: start + first, as: UInt64.self)
                        == source.loadUnaligned(fromByteOffset: first, as: UInt64.self)
                {
                    first += 8
                }
            }
            if first < end { lastChange = start + first..<start + end }
        }
    }

    /// A change of a directory entry that is not durable yet.
    private enum NameChange {
        case create(String, File)
        case rename(String, to: String)
        case remove(String)

        /// Both names of a rename are in the same directory.
        var directory: Substring {
            switch self {
            case .create(let name, _), .rename(let name, _), .remove(let name):
                name.prefix(upTo: name.lastIndex(of: "/") ?? name.startIndex)
            }
        }
    }

    /// When and how the next operation fails.
    struct Fault {
        /// How many changes still succeed before.
        var after: Int
        var code: Int32
    }

    private var names: [String: File] = [:]
    private var durableNames: [String: File] = [:]
    private var unsynchronized: [NameChange] = []
    private var directories: Set<String> = ["/"]
    private var open: [Int32: File] = [:]
    private var nextDescriptor: Int32 = 3

    /// Set this to make an operation fail. It is cleared afterwards.
    var fault: Fault?
    private(set) var operations = 0
    /// True between a failed operation and the crash that must follow.
    private(set) var hasFailed = false

    init() {}

    var usedBytes: Int { names.values.reduce(0) { $0 + $1.bytes.count } }

    // MARK: Crash and damage

    /// Ends the process. With `losesPower`, data that was not synced is lost at random: `keepPerMille` of a
    /// thousand sectors survive.
    func crash(losesPower: Bool, keepPerMille: Int, random: inout SimulationRandom) {
        open.removeAll()
        fault = nil
        hasFailed = false
        guard losesPower else { return }
        let surviving = random.below(unsynchronized.count + 1)
        names = durableNames
        for change in unsynchronized.prefix(surviving) { Self.apply(change, to: &names) }
        durableNames = names
        unsynchronized = []
        for name in names.keys.sorted() {
            guard let file = names[name] else { continue }
            lose(file, keepPerMille: keepPerMille, random: &random)
        }
    }

    private func lose(_ file: File, keepPerMille: Int, random: inout SimulationRandom) {
        if file.bytes.count > file.durableSize, random.chance(500) {
            file.bytes.removeSubrange(file.durableSize...)
        }
        for sector in file.before.keys.sorted() {
            guard let old = file.before[sector] else { continue }
            if !file.forgotten.contains(sector), random.chance(keepPerMille) { continue }
            let start = sector * Self.sectorBytes
            for (position, byte) in old.enumerated() where start + position < file.bytes.count {
                file.bytes[start + position] = byte
            }
        }
        file.before = [:]
        file.forgotten = []
        file.durableSize = file.bytes.count
    }

    /// Flips one bit in a file whose name ends with `suffix`. Returns false when there is no such file.
    func flipBit(inFilesEndingWith suffix: String, random: inout SimulationRandom) -> Bool {
        let candidates = names.keys.filter { $0.hasSuffix(suffix) }.sorted()
        guard !candidates.isEmpty, let file = names[random.pick(candidates)], !file.bytes.isEmpty
        else { return false }
        // Most of a segment is zeros after the end of the log, so prefer a byte with data.
        var position = random.below(file.bytes.count)
        for _ in 0..<64 where file.bytes[position] == 0 { position = random.below(file.bytes.count) }
        return flip(at: position, in: file, random: &random)
    }

    /// Flips one bit in the bytes that the last write to a file whose name ends with `suffix` has changed.
    func damageEnd(ofLastFileEndingWith suffix: String, random: inout SimulationRandom) -> Bool {
        guard let name = names.keys.filter({ $0.hasSuffix(suffix) }).max(), let file = names[name],
            !file.lastChange.isEmpty, file.lastChange.upperBound <= file.bytes.count
        else { return false }
        return flip(at: file.lastChange.lowerBound + random.below(file.lastChange.count), in: file, random: &random)
    }

    /// Never clears the last bit of a sector. No log can tell such a sector from one that was not written.
    private func flip(at position: Int, in file: File, random: inout SimulationRandom) -> Bool {
        let start = position - position % Self.sectorBytes
        let bit: UInt8 = 1 << UInt8(random.below(8))
        let others = file.bytes[start...].prefix(Self.sectorBytes).count { $0 != 0 } - 1
        if file.bytes[position] == bit, others == 0 { return false }
        file.bytes[position] ^= bit
        return true
    }

    /// A disk with the contents that the running system sees. It can be examined without changing this one.
    func copy() -> SimulatedDisk {
        let copy = SimulatedDisk()
        copy.directories = directories
        for (name, file) in names {
            let twin = File()
            twin.bytes = file.bytes
            twin.durableSize = file.bytes.count
            copy.names[name] = twin
            copy.durableNames[name] = twin
        }
        return copy
    }

    private static func apply(_ change: NameChange, to names: inout [String: File]) {
        switch change {
        case .create(let name, let file): names[name] = file
        case .rename(let from, let to): names[to] = names.removeValue(forKey: from)
        case .remove(let name): names[name] = nil
        }
    }

    // MARK: Disk

    /// Counts an operation that changes something, and lets it fail if its time has come.
    private func change(_ operation: DiskError.Operation, _ path: String) throws(DiskError) {
        operations += 1
        guard let fault else { return }
        if fault.after > 0 {
            self.fault = Fault(after: fault.after - 1, code: fault.code)
            return
        }
        hasFailed = true
        throw DiskError(operation, path: path, .system(fault.code))
    }

    private func file(_ handle: DiskFile) throws(DiskError) -> File {
        guard let file = open[handle.descriptor] else {
            throw DiskError(.read, path: handle.path, .closed)
        }
        return file
    }

    private func note(_ change: NameChange) {
        Self.apply(change, to: &names)
        unsynchronized.append(change)
    }

    func createDirectory(_ path: String) throws(DiskError) {
        try change(.createDirectory, path)
        directories.insert(path)
    }

    func list(_ path: String) throws(DiskError) -> [String] {
        guard directories.contains(path) else {
            throw DiskError(.list, path: path, .system(Self.noSuchFile))
        }
        return names.keys.filter { $0.hasPrefix(path + "/") }
            .map { String($0.dropFirst(path.count + 1)) }.sorted()
    }

    func open(_ path: String, _ mode: DiskOpenMode) throws(DiskError) -> DiskFile {
        let opened: File
        switch (mode, names[path]) {
        case (.createNew, nil):
            try change(.open, path)
            opened = File()
            note(.create(path, opened))
        case (.createNew, .some):
            throw DiskError(.open, path: path, .system(Self.exists))
        case (_, let existing?):
            opened = existing
        case (_, nil):
            throw DiskError(.open, path: path, .system(Self.noSuchFile))
        }
        nextDescriptor += 1
        open[nextDescriptor] = opened
        return DiskFile(descriptor: nextDescriptor, path: path)
    }

    func size(_ handle: DiskFile) throws(DiskError) -> UInt64 {
        UInt64(try file(handle).bytes.count)
    }

    func read(
        _ handle: DiskFile, at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer
    ) throws(DiskError) -> Int {
        let file = try file(handle)
        let start = Int(min(offset, UInt64(file.bytes.count)))
        let end = min(file.bytes.count, start + buffer.count)
        file.bytes.withUnsafeBytes { source in
            buffer.copyMemory(from: UnsafeRawBufferPointer(rebasing: source[start..<end]))
        }
        return end - start
    }

    func write(
        _ handle: DiskFile, at offset: UInt64, _ source: UnsafeRawBufferPointer
    ) throws(DiskError) {
        try change(.write, handle.path)
        guard !source.isEmpty else { return }
        let file = try file(handle)
        let start = Int(offset)
        let end = start + source.count
        extend(file, to: end)
        for sector in start / Self.sectorBytes...(end - 1) / Self.sectorBytes {
            file.forgotten.remove(sector)
            if file.before[sector] == nil {
                let first = sector * Self.sectorBytes
                file.before[sector] = Array(
                    file.bytes[first..<min(first + Self.sectorBytes, file.bytes.count)])
            }
        }
        file.noteChange(to: source, at: start)
        file.bytes.withUnsafeMutableBytes { target in
            UnsafeMutableRawBufferPointer(rebasing: target[start..<end]).copyMemory(from: source)
        }
    }

    private func extend(_ file: File, to size: Int) {
        guard file.bytes.count < size else { return }
        file.bytes.append(contentsOf: repeatElement(0, count: size - file.bytes.count))
    }

    func bypassCache(_ handle: DiskFile) -> Bool { false }

    func preallocate(_ handle: DiskFile, size: UInt64) throws(DiskError) {
        try change(.preallocate, handle.path)
        extend(try file(handle), to: Int(size))
    }

    func synchronize(_ handle: DiskFile) throws(DiskError) {
        let file = try file(handle)
        do throws(DiskError) {
            try change(.synchronize, handle.path)
        } catch {
            file.forgotten.formUnion(file.before.keys)
            throw error
        }
        if file.forgotten.isEmpty {
            file.before.removeAll(keepingCapacity: true)
        } else {
            file.before = file.before.filter { file.forgotten.contains($0.key) }
        }
        file.durableSize = file.bytes.count
    }

    func synchronizeDirectory(_ path: String) throws(DiskError) {
        try change(.synchronizeDirectory, path)
        for change in unsynchronized where change.directory == path { Self.apply(change, to: &durableNames) }
        unsynchronized.removeAll { $0.directory == path }
    }

    func rename(_ from: String, to: String) throws(DiskError) {
        try change(.rename, from)
        guard names[from] != nil else {
            throw DiskError(.rename, path: from, .system(Self.noSuchFile))
        }
        note(.rename(from, to: to))
    }

    func remove(_ path: String) throws(DiskError) {
        try change(.remove, path)
        guard names[path] != nil else {
            throw DiskError(.remove, path: path, .system(Self.noSuchFile))
        }
        note(.remove(path))
    }

    func close(_ handle: DiskFile) throws(DiskError) {
        open[handle.descriptor] = nil
    }

    func lock(_ path: String) throws(DiskError) -> DiskFile {
        nextDescriptor += 1
        open[nextDescriptor] = File()
        return DiskFile(descriptor: nextDescriptor, path: path)
    }
}
