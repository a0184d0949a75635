import ArgumentParser
import FoundationEssentials
import MoonraftPluginRuntime
import MoonraftPluginTools
import MoonraftSettings
import MoonraftStateMachine
import MoonraftWire
import SwiftProtobuf

/// The options of all commands that store a new set.
struct NewSetOptions: ParsableArguments {
    @Option(help: "A file with [[plugin]] tables for the set. Other plugins keep theirs.", completion: .file())
    var bindings: String?
    @Option(name: .shortAndLong, help: "Why the set is pushed. `plugin list` shows it.") var message: String?

    var file: String { bindings ?? "" }

    /// The text of `--bindings`; empty without it. This also checks `--message`, before anything is sent.
    func read() throws(CommandError) -> String {
        guard (message ?? "").utf8.count <= PluginState.maximumMessageBytes else {
            throw .badArguments("--message has more than \(PluginState.maximumMessageBytes) bytes")
        }
        if file.isEmpty { return "" }
        guard let data = FileManager.default.contents(atPath: file), let text = String(validating: data, as: UTF8.self)
        else { throw CommandError(.error, "cannot read \(file)") }
        return text
    }
}

/// A new set, while `push`, `promote` or `drop` derives it from the last one.
struct PluginSetDraft {
    /// Chunks stay well below the smallest limit on requests that is in use.
    private static let chunkBytes = 512 << 10

    private let state: Moonraftpb_PluginListResponse
    private let message: String
    private var tables: [BindingText.Table]
    /// May hold packages that no binding uses any more.
    private var entries: [Moonraftpb_PluginPackage]
    /// The packages from this machine.
    private var local: [PluginPackage] = []
    /// The ids of the tables in `--bindings`.
    private let changedIDs: [String]

    var bindings: [PluginBinding] { tables.map(\.binding) }

    /// - Parameters:
    ///   - text: tables that replace those of the last set with the same id, or are added.
    ///   - isEmpty: whether to leave out all plugins of the last set.
    init(
        _ state: Moonraftpb_PluginListResponse, _ options: NewSetOptions, text: String, isEmpty: Bool = false
    ) throws(CommandError) {
        let base = isEmpty ? nil : state.sets.first { $0.number == state.head }
        let old = try Self.parse(base?.bindings ?? "", file: "set \(state.head)")
        let changes = try Self.parse(text, file: options.file, beside: old)
        self.state = state
        message = options.message ?? ""
        entries = base?.packages ?? []
        changedIDs = changes.map(\.binding.id)
        tables = try Self.parse(BindingText.merge(old, changes: changes, packages: []))
    }

    private static func parse(
        _ text: String, file: String = "set", beside base: [BindingText.Table] = []
    ) throws(CommandError) -> [BindingText.Table] {
        do throws(ConfigurationError) {
            return try BindingText.tables(text, file: file, beside: base)
        } catch {
            throw CommandError(.error, "\(error)")
        }
    }

    // MARK: Changes

    /// Replaces the packages of the same names, except in shadows that have their own version. A package without a
    /// binding gets the simplest one.
    mutating func add(_ packages: [(package: PluginPackage, manifest: PluginManifest)]) throws(CommandError) {
        let priorities = packages.map { (name: $0.package.name, priority: $0.manifest.priority) }
        tables = try Self.parse(BindingText.merge(tables, changes: [], packages: priorities))
        for (package, manifest) in packages { put(package, manifest, shadow: "") }
    }

    /// Runs a package in a shadow of each binding of its name, which keeps its own version. Adds the missing shadows.
    mutating func addShadows(_ package: PluginPackage, _ manifest: PluginManifest) throws(CommandError) {
        let name = package.name
        let originals = bindings.filter { $0.name == name && $0.shadowOf == nil }
        guard !originals.isEmpty, entries.contains(where: { $0.name == name }) else {
            throw CommandError(
                .error, "the last set has no version of \(name) to compare with",
                hint: "Push it without --shadow. With mode = \"warn\" in its binding, it rejects nothing.")
        }
        for original in originals where !bindings.contains(where: { $0.name == name && $0.shadowOf == original.id }) {
            let id = "\(original.id)-shadow"
            let text = "[[plugin]]\nname = \"\(name)\"\nid = \"\(id)\"\nshadow_of = \"\(original.id)\"\n"
            tables = try Self.parse((tables.map(\.text) + [text]).joined(separator: "\n"))
        }
        for shadow in bindings where shadow.name == name && originals.contains(where: { $0.id == shadow.shadowOf }) {
            put(package, manifest, shadow: shadow.id)
        }
    }

    /// Gives the version of a shadow to all bindings of its package, and removes the shadows that run this version.
    ///
    /// - Parameter name: the id of a shadow, or the name of its package.
    mutating func promote(_ name: String) throws(CommandError) {
        let versions = try shadows(name).compactMap { ownEntry(of: $0) }
        guard var version = versions.first else {
            throw CommandError(
                .error, "the shadow \(GoText.quote(name)) has no version of its own",
                hint: "Only a version that was pushed with --shadow can be promoted.")
        }
        guard versions.allSatisfy({ $0.digest == version.digest }) else {
            throw CommandError(.error, "the shadows of \(name) run different versions; name one of them by its id")
        }
        let promoted = bindings.filter { ownEntry(of: $0)?.digest == version.digest }
        for shadow in promoted where !changedIDs.contains(shadow.shadowOf ?? "") {
            // Without these, the plugin would not decide as its shadow has.
            guard let key = ["config", "match", "budget"].first(where: { shadow.table[$0] != nil }) else { continue }
            throw CommandError(
                .error, "the shadow \"\(shadow.id)\" has its own \(key)",
                hint: "Pass the new table of \"\(shadow.shadowOf ?? "")\" with --bindings.")
        }
        remove(promoted)
        version.shadow = ""
        put(version)
    }

    /// Removes shadows.
    ///
    /// - Parameter name: the id of a shadow, or the name of its package.
    mutating func drop(_ name: String) throws(CommandError) { remove(try shadows(name)) }

    private func shadows(_ name: String) throws(CommandError) -> [PluginBinding] {
        let all = bindings.filter { $0.shadowOf != nil }
        let found = all.first { $0.id == name }.map { [$0] } ?? all.filter { $0.name == name }
        guard found.isEmpty else { return found }
        throw CommandError(
            .error, "the last set has no shadow \(GoText.quote(name))",
            hint: all.isEmpty ? nil : "Its shadows: \(all.map(\.id).joined(separator: ", "))")
    }

    private mutating func remove(_ removed: [PluginBinding]) {
        tables.removeAll { table in removed.contains { $0.id == table.binding.id } }
    }

    private mutating func put(_ package: PluginPackage, _ manifest: PluginManifest, shadow: String) {
        var entry = Moonraftpb_PluginPackage()
        entry.name = package.name
        entry.version = manifest.version
        entry.digest = package.digest
        entry.shadow = shadow
        put(entry)
        if !local.contains(where: { $0.digest == package.digest }) { local.append(package) }
    }

    private mutating func put(_ entry: Moonraftpb_PluginPackage) {
        entries.removeAll { $0.name == entry.name && $0.shadow == entry.shadow }
        entries.append(entry)
    }

    /// The version that only this binding runs; nil if it runs the common one.
    func ownEntry(of binding: PluginBinding) -> Moonraftpb_PluginPackage? {
        binding.shadowOf == nil ? nil : entries.first { $0.shadow == binding.id && $0.name == binding.name }
    }

    // MARK: Storing

    /// The bindings with the packages that they use.
    func finished() throws(CommandError) -> Moonraftpb_PluginSet {
        var set = Moonraftpb_PluginSet()
        set.bindings = tables.map(\.text).joined(separator: "\n")
        set.message = message
        for name in Set(bindings.map(\.name)).sorted() {
            guard let common = entries.first(where: { $0.name == name && $0.shadow.isEmpty }) else {
                throw CommandError(.error, "the bindings name \"\(name)\", but its directory was not given")
            }
            set.packages += [common] + bindings.filter { $0.name == name }.compactMap { ownEntry(of: $0) }
        }
        return set
    }

    /// Checks the set, uploads its new packages and stores it.
    ///
    /// - Parameter warnings: printed if the set passes the check.
    func store(_ session: Session, warnings: [String] = []) async throws(CommandError) {
        var request = Moonraftpb_PluginPutSetRequest()
        request.set = try finished()
        request.base = state.head
        try await check(request.set, session)
        for warning in warnings { session.warn("Warning: \(warning)") }
        for package in local where !state.packages.contains(package.digest) { try await upload(package, session) }
        let response: Moonraftpb_PluginPutSetResponse = try await session.call(.pluginPutSet, request)
        let names = request.set.packages.map { "\($0.name) \($0.version)" + $0.shadowNote }
        session.line("Set \(response.number) pushed: \(names.joined(separator: ", "))")
        session.line("`\(Program.name) plugin activate` activates it")
    }

    /// Checks the bindings against their packages, also those that the set inherits.
    private func check(_ set: Moonraftpb_PluginSet, _ session: Session) async throws(CommandError) {
        var common: [PluginPackage] = []
        var shadows: [String: PluginPackage] = [:]
        for entry in set.packages {
            var package = local.first { $0.digest == entry.digest }
            if package == nil {
                let files = try await PluginSetFiles.download(entry, session)
                package = try? PluginPackage(name: entry.name, files: files)
            }
            guard let package else { throw CommandError(.error, "the package \(entry.name) cannot be unpacked") }
            if entry.shadow.isEmpty { common.append(package) } else { shadows[entry.shadow] = package }
        }
        do throws(SetCheck.Problem) {
            for warning in try SetCheck.run(set.bindings, packages: common, shadows: shadows) {
                session.warn("Warning: \(warning)")
            }
        } catch {
            throw CommandError(.error, error.message, hint: "Nothing was pushed. \(error.advice)")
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
