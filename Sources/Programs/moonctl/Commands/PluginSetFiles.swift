import Moonraft
import MoonraftWire

/// The contents of a set: its bindings and the files of its packages, by name.
struct PluginSetFiles {
    private let label: String
    private var files: [String: [UInt8]] = [:]
    /// The directories of the versions that only a shadow runs, with the names of their packages.
    private var shadows: [String: String] = [:]

    /// Reads a set from the cluster. Set 0 is empty.
    init(
        _ number: UInt64, _ state: Moonraftpb_PluginListResponse, _ session: Session
    ) async throws(CommandError) {
        label = "set \(number)"
        if number == 0 { return }
        guard let set = state.sets.first(where: { $0.number == number }) else {
            throw CommandError(.error, "there is no set \(number)")
        }
        files["bindings"] = Array(set.bindings.utf8)
        for package in set.packages {
            let directory = package.shadow.isEmpty ? package.name : "\(package.name)@\(package.shadow)"
            for file in try await Self.download(package, session) {
                files["\(directory)/\(file.path)"] = Array(file.data)
            }
            if !package.shadow.isEmpty { shadows[directory] = package.name }
        }
    }

    /// The files of one package.
    init(_ archive: PluginArchive, label: String) {
        self.label = label
        for file in archive.files { files[file.path] = Array(file.data) }
    }

    /// Reads the files of one package from the cluster.
    static func download(
        _ package: Moonraftpb_PluginPackage, _ session: Session
    ) async throws(CommandError) -> [PluginArchive.File] {
        do {
            return try await MoonraftClient.Plugins.files(of: package.digest) {
                try await session.call(.pluginGetPiece, $0)
            }
        } catch {
            throw error as? CommandError ?? CommandError(.error, "the package \(package.name) cannot be unpacked")
        }
    }

    /// The differences between this set and another one, in the form of `diff -u`; empty if they are the same.
    func differences(from new: PluginSetFiles) -> String {
        let files = self.files(comparedWith: new)
        let newFiles = new.files(comparedWith: self)
        var texts: [String] = []
        for name in Set(files.keys).union(newFiles.keys).sorted() where files[name] != newFiles[name] {
            let old = files[name].map { _ in "\(name) (\(label))" } ?? "/dev/null"
            let next = newFiles[name].map { _ in "\(name) (\(new.label))" } ?? "/dev/null"
            texts.append("--- \(old)\n+++ \(next)")
            if let before = String(validating: files[name] ?? [], as: UTF8.self),
                let after = String(validating: newFiles[name] ?? [], as: UTF8.self)
            {
                texts.append(contentsOf: Self.hunks(Self.lines(before), Self.lines(after)))
            } else {
                texts.append("The files differ")
            }
        }
        return texts.joined(separator: "\n")
    }

    /// The files, and the common version in place of each shadow's version that only `other` has. So the output shows
    /// how that version differs, not all of its lines.
    private func files(comparedWith other: PluginSetFiles) -> [String: [UInt8]] {
        var all = files
        for (directory, name) in other.shadows where shadows[directory] == nil {
            for (path, bytes) in files where path.hasPrefix("\(name)/") {
                all[directory + path.dropFirst(name.count)] = bytes
            }
        }
        return all
    }

    private static func lines(_ text: String) -> [Substring] {
        var lines = text.split(separator: "\n", omittingEmptySubsequences: false)
        if lines.last?.isEmpty == true { lines.removeLast() }
        return lines
    }

    /// The search takes the square of the lines that differ, so it leaves out those that only one text has.
    private static func changedLines(_ old: [Substring], _ new: [Substring]) -> (removed: Set<Int>, inserted: Set<Int>)
    {
        // As bytes, because Swift's strings compare by Unicode canonical equivalence.
        func isSame(_ pair: (Substring, Substring)) -> Bool { pair.0.utf8.elementsEqual(pair.1.utf8) }
        let start = zip(old, new).prefix(while: isSame).count
        let end = zip(old[start...].reversed(), new[start...].reversed()).prefix(while: isSame).count
        let oldLines = (start..<old.count - end).map { (place: $0, bytes: Array(old[$0].utf8)) }
        let newLines = (start..<new.count - end).map { (place: $0, bytes: Array(new[$0].utf8)) }
        let common = Set(oldLines.map(\.bytes)).intersection(newLines.map(\.bytes))
        let oldCommon = oldLines.filter { common.contains($0.bytes) }
        let newCommon = newLines.filter { common.contains($0.bytes) }
        var removed = Set(oldLines.map(\.place)).subtracting(oldCommon.map(\.place))
        var inserted = Set(newLines.map(\.place)).subtracting(newCommon.map(\.place))
        for change in newCommon.difference(from: oldCommon, by: { $0.bytes == $1.bytes }) {
            switch change {
            case .remove(_, let line, _): removed.insert(line.place)
            case .insert(_, let line, _): inserted.insert(line.place)
            }
        }
        return (removed, inserted)
    }

    /// The unchanged lines around each change.
    private static let context = 3

    static func hunks(_ old: [Substring], _ new: [Substring]) -> [String] {
        let (removed, inserted) = changedLines(old, new)
        // All lines of both texts in order, with the line numbers before each.
        var steps: [(mark: Character, text: Substring, old: Int, new: Int)] = []
        var i = 0
        var j = 0
        while i < old.count || j < new.count {
            if i < old.count, removed.contains(i) {
                steps.append(("-", old[i], i, j))
                i += 1
            } else if j < new.count, inserted.contains(j) {
                steps.append(("+", new[j], i, j))
                j += 1
            } else {
                steps.append((" ", old[i], i, j))
                i = i + 1
                j = j + 1
            }
        }
        let changes = steps.indices.filter { steps[$0].mark != " " }
        var output: [String] = []
        var next = 0
        while next < changes.count {
            var last = next
            while last + 1 < changes.count, changes[last + 1] - changes[last] <= 2 * context { last += 1 }
            let part = steps[max(0, changes[next] - context)...min(steps.count - 1, changes[last] + context)]
            let oldCount = part.count { $0.mark != "+" }
            let newCount = part.count { $0.mark != "-" }
            if let first = part.first {
                let oldLine = first.old + (oldCount > 0 ? 1 : 0)
                let newLine = first.new + (newCount > 0 ? 1 : 0)
                output.append("@@ -\(oldLine),\(oldCount) +\(newLine),\(newCount) @@")
            }
            output.append(contentsOf: part.map { "\($0.mark)\($0.text)" })
            next = last + 1
        }
        return output
    }
}
