import ArgumentParser
import FoundationEssentials
import MoonraftPluginRuntime
import MoonraftPluginTools
import MoonraftSettings
import MoonraftWire
import SwiftProtobuf

/// `plugin push`: stores packages in the cluster, and a new set that uses them.
struct PluginPush: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "push",
        abstract: "Tests plugins and stores them in a new set, which has no effect before it is activated.",
        discussion: """
            EXAMPLES:
              # Test a plugin and store it in the cluster
              moonctl plugin push plugins/rate-limit
            """)

    /// Chunks stay well below the smallest limit on requests that is in use.
    private static let chunkBytes = 512 << 10

    private struct Pushed {
        let package: PluginPackage
        let manifest: PluginManifest
    }

    @Argument(help: "The directories of the plugins.", completion: .directory) var directories: [RawArgument] = []
    @Option(help: "A file with [[plugin]] tables for the set. Other plugins keep theirs.", completion: .file())
    var bindings: String?
    @Flag(help: "Leave out all other plugins of the last set.") var replace = false
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        let file = self.bindings ?? ""
        guard !directories.isEmpty || !file.isEmpty else {
            throw .badArguments("plugin push needs at least one directory")
        }
        let session = try Session(self, printing: nil)
        var pushed: [Pushed] = []
        for directory in directories.map(\.text) {
            if directories.count > 1, isNoPlugin(directory) {
                session.warn("Left out \(directory): it is not a plugin")
            } else {
                pushed.append(try checked(directory, session))
            }
        }
        if pushed.isEmpty, !directories.isEmpty { throw CommandError(.error, "no directory holds a plugin") }
        let changes = try text(file)
        let state = try await PluginSetCommands.sets(session)
        let base = replace ? nil : state.sets.first { $0.number == state.head }
        let (set, bindings, unbound) = try self.set(pushed, changes, from: file, base: base)
        try await check(set, pushed, session)
        // Without a file and without --replace, the simplest binding is what the operator asks for.
        for name in unbound where !file.isEmpty || replace {
            session.warn("Warning: \(name) has no [[plugin]] table, so it gets the simplest one and is enforced")
        }
        warnOfShadows(in: set, bindings, active: state.sets.first { $0.number == state.active }, session)
        for package in pushed where !state.packages.contains(package.package.digest) {
            try await upload(package.package, session)
        }
        var request = Moonraftpb_PluginPutSetRequest()
        request.set = set
        request.base = state.head
        let response: Moonraftpb_PluginPutSetResponse = try await session.call(.pluginPutSet, request)
        session.line(
            "Set \(response.number) pushed: \(set.packages.map { "\($0.name) \($0.version)" }.joined(separator: ", "))")
        session.line("`\(Program.name) plugin activate` activates it")
    }

    /// A pattern such as `plugins/*` also finds other files and directories. A misspelled name, or a plugin that has
    /// lost its manifest, stays an error.
    private func isNoPlugin(_ path: String) -> Bool {
        let files = FileManager.default
        return files.fileExists(atPath: path)
            && !["plugin.toml", "init.lua"].contains { files.fileExists(atPath: "\(path)/\($0)") }
    }

    /// Reads a package, checks its code and runs its tests, so that an error is found before anything leaves this
    /// machine.
    private func checked(_ directory: String, _ session: Session) throws(CommandError) -> Pushed {
        do throws(PluginError) {
            let package = try PluginPackage(directory: directory)
            let manifest = try PluginManifest(package)
            for lintError in try PluginReports.errors(package, manifest) { session.warn("Warning: \(lintError)") }
            let report = try PluginTestRunner.run(path: directory)
            if let failure = report.failures.first {
                throw PluginError(
                    message: "the tests of \(package.name) fail: \(failure.name): \(failure.failure ?? "")")
            }
            return Pushed(package: package, manifest: manifest)
        } catch {
            throw CommandError(.error, "\(error)")
        }
    }

    private func text(_ file: String) throws(CommandError) -> String {
        if file.isEmpty { return "" }
        guard let data = FileManager.default.contents(atPath: file), let text = String(validating: data, as: UTF8.self)
        else { throw CommandError(.error, "cannot read \(file)") }
        return text
    }

    /// The new set: `base` with the new packages, and with the bindings in `text`.
    ///
    /// - Returns: the set, its bindings, and the names of the packages for which neither `base` nor `text` has a table.
    private func set(
        _ pushed: [Pushed], _ text: String, from file: String, base: Moonraftpb_PluginSet?
    ) throws(CommandError) -> (Moonraftpb_PluginSet, [PluginBinding], unbound: [String]) {
        var set = Moonraftpb_PluginSet()
        var bindings: [PluginBinding] = []
        var bound: Set<String> = []
        do throws(ConfigurationError) {
            let old = try BindingText.tables(base?.bindings ?? "", file: "set \(base?.number ?? 0)")
            let changes = try BindingText.tables(text, file: file, beside: old)
            bound = Set((old + changes).map(\.binding.name))
            set.bindings = BindingText.merge(
                old, changes: changes, packages: pushed.map { ($0.package.name, $0.manifest.priority) })
            bindings = try BindingText.tables(set.bindings, file: "set").map(\.binding)
            for name in Set(bindings.map(\.name)).sorted() {
                if let new = pushed.last(where: { $0.package.name == name }) {
                    var entry = Moonraftpb_PluginPackage()
                    entry.name = name
                    entry.version = new.manifest.version
                    entry.digest = new.package.digest
                    set.packages.append(entry)
                } else if let known = base?.packages.first(where: { $0.name == name }) {
                    set.packages.append(known)
                } else {
                    throw ConfigurationError(message: "the bindings name \"\(name)\", but its directory was not given")
                }
            }
        } catch {
            throw CommandError(.error, "\(error)")
        }
        return (set, bindings, pushed.map(\.package.name).filter { !bound.contains($0) })
    }

    /// Checks the bindings against their packages, also those that the set inherits.
    private func check(
        _ set: Moonraftpb_PluginSet, _ pushed: [Pushed], _ session: Session
    ) async throws(CommandError) {
        var packages: [String: PluginPackage] = [:]
        for entry in set.packages {
            if let new = pushed.last(where: { $0.package.name == entry.name }) {
                packages[entry.name] = new.package
            } else {
                let files = try await PluginSetFiles.download(entry, session)
                packages[entry.name] = try? PluginPackage(name: entry.name, files: files)
            }
        }
        do throws(SetCheck.Problem) {
            for warning in try SetCheck.run(set.bindings, packages: Array(packages.values)) {
                session.warn("Warning: \(warning)")
            }
        } catch {
            throw CommandError(.error, error.message, hint: "Nothing was pushed. \(error.advice)")
        }
    }

    /// A shadow that tries another configuration shares its package with the plugin that decides.
    private func warnOfShadows(
        in set: Moonraftpb_PluginSet, _ bindings: [PluginBinding], active: Moonraftpb_PluginSet?, _ session: Session
    ) {
        for shadow in bindings where shadow.mode == .shadow {
            guard let original = bindings.first(where: { $0.id == shadow.shadowOf }), original.name == shadow.name,
                let old = active?.packages.first(where: { $0.name == shadow.name }),
                !set.packages.contains(where: { $0.digest == old.digest })
            else { continue }
            session.warn(
                "Warning: the new version of \(shadow.name) runs in \"\(original.id)\" too, not only in its shadow "
                    + "\"\(shadow.id)\"")
        }
    }

    private func upload(_ package: PluginPackage, _ session: Session) async throws(CommandError) {
        var chunks = [Moonraftpb_PluginFiles()]
        var size = 0
        for file in package.files {
            if size > 0, size + file.bytes.count > Self.chunkBytes {
                chunks.append(Moonraftpb_PluginFiles())
                size = 0
            }
            var entry = Moonraftpb_PluginFile()
            entry.path = file.path
            entry.data = Data(file.bytes)
            chunks[chunks.count - 1].files.append(entry)
            size += file.bytes.count
        }
        for (index, chunk) in chunks.enumerated() {
            var request = Moonraftpb_PluginPutPieceRequest()
            request.digest = package.digest
            request.index = UInt32(index)
            request.count = UInt32(chunks.count)
            guard let data = try? chunk.serializedBytes() as [UInt8] else { continue }
            request.data = Data(data)
            let _: Moonraftpb_PluginPutPieceResponse = try await session.call(.pluginPutPiece, request)
        }
    }
}
