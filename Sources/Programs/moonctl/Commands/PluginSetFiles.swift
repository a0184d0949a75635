import Moonraft
import MoonraftCommandKit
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
                texts.append(contentsOf: LineDiff.hunks(Self.lines(before), Self.lines(after)))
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
}
