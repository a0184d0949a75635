import ArgumentParser
import FoundationEssentials
import Moonraft
import MoonraftStateMachine
import MoonraftText
import MoonraftWire
import SwiftProtobuf

/// The option of all commands that store a new set.
struct SetNote: ParsableArguments {
    @Option(name: .shortAndLong, help: "Why the plugins change. `plugin list` shows it.") var message: String?

    func check() throws(CommandError) {
        guard (message ?? "").utf8.count <= PluginState.maxMessageBytes else {
            throw .badArguments("--message has more than \(PluginState.maxMessageBytes) bytes")
        }
    }
}

/// The options of the commands that can give the new set other bindings.
struct NewSetOptions: ParsableArguments {
    @Option(help: "A file with [[plugin]] tables for the set. Other plugins keep theirs.", completion: .file())
    var bindings: String?
    @OptionGroup var note: SetNote

    var file: String { bindings ?? "" }

    /// A request with the text of `--bindings`. This also checks `--message`, before anything is sent.
    func request(_ change: PluginDraftRequest.Change) throws(CommandError) -> PluginDraftRequest {
        try note.check()
        var request = PluginDraftRequest(change)
        if file.isEmpty { return request }
        request.bindingsFile = file
        do { request.bindings = try TextFile.read(file) } catch {
            throw CommandError(.error, "cannot read \(file): \(error)")
        }
        return request
    }
}

/// Stores a set that `moonraft plugin draft` derives from the last one. That program has Lua, so it can check the set.
enum NewPluginSet {
    /// A set that is checked, but not stored yet.
    struct Draft {
        let set: Moonraftpb_PluginSet
        /// Its differences from the active set.
        let changes: [String]
        let judgesKeys: Bool
    }

    static func store(
        _ change: PluginDraftRequest.Change, _ options: NewSetOptions, _ session: Session
    ) async throws(CommandError) {
        var request = try options.request(change)
        let state: Moonraftpb_PluginListResponse = try await session.call(.pluginList, Moonraftpb_PluginListRequest())
        var pushed = [PluginArchive]()
        var inherits = true
        if case .push(let archives, let replace, _) = change {
            pushed = archives
            inherits = !replace
        }
        if inherits { request.inherited = try await packages(of: state.head, besides: pushed, state, session) }
        let draft = try await draft(request, state, session)
        let number = try await upload(pushed, and: draft.set, message: options.note.message, state, session)
        let names = draft.set.packages.map { "\($0.name) \($0.version)" + $0.shadowNote }
        session.line("Set \(number) pushed: \(names.joined(separator: ", "))")
        // The first set has nothing but what its line names.
        if state.head != 0 { show(draft.changes, state, inherits: inherits, session) }
        session.line("`\(Program.name) plugin activate` activates it")
    }

    /// Reads a package, checks its code and runs its tests, so that an error is found before anything leaves this
    /// machine.
    static func pack(_ path: String) async throws(CommandError) -> PluginArchive {
        let output = try await ServerProgram.output(of: ["plugin", "pack", "--", path])
        guard let archive = try? JSONDecoder().decode(PluginArchive.self, from: output) else {
            throw CommandError(.error, "`moonraft plugin pack` has printed no archive")
        }
        return archive
    }

    /// Downloads the packages of a set.
    static func packages(
        of number: UInt64, besides known: [PluginArchive] = [], _ state: Moonraftpb_PluginListResponse,
        _ session: Session
    ) async throws(CommandError) -> [PluginArchive] {
        var archives: [PluginArchive] = []
        for entry in state.sets.first(where: { $0.number == number })?.packages ?? [] {
            if (known + archives).contains(where: { $0.digest == entry.digest }) { continue }
            let files = try await PluginSetFiles.download(entry, session)
            archives.append(PluginArchive(name: entry.name, version: entry.version, digest: entry.digest, files: files))
        }
        return archives
    }

    /// Derives a set from the head of `state`, and prints its warnings.
    static func draft(
        _ request: PluginDraftRequest, _ state: Moonraftpb_PluginListResponse, _ session: Session
    ) async throws(CommandError) -> Draft {
        do {
            var request = request
            request.state = Data(try state.serializedBytes() as [UInt8])
            let output = try await ServerProgram.output(of: ["plugin", "draft"], input: JSONEncoder().encode(request))
            switch try JSONDecoder().decode(PluginDraftResult.self, from: output) {
            case .rejected(let message, let hint): throw CommandError(.error, message, hint: hint)
            case .set(let encoded, let warnings, let changes, let judgesKeys):
                for warning in warnings { session.warn("Warning: \(warning)") }
                let set = try Moonraftpb_PluginSet(serializedBytes: [UInt8](encoded))
                return Draft(set: set, changes: changes, judgesKeys: judgesKeys)
            }
        } catch {
            throw CommandError(error)
        }
    }

    /// Stores a set and the packages that the cluster lacks, unless the head is no longer that of `state`.
    static func upload(
        _ archives: [PluginArchive], and set: Moonraftpb_PluginSet, message: String?,
        _ state: Moonraftpb_PluginListResponse, _ session: Session
    ) async throws(CommandError) -> UInt64 {
        do {
            for piece in try archives.filter({ !state.packages.contains($0.digest) }).flatMap(
                MoonraftClient.Plugins.pieces)
            {
                let _: Moonraftpb_PluginPutPieceResponse = try await session.call(.pluginPutPiece, piece)
            }
        } catch {
            throw CommandError(error)
        }
        var request = Moonraftpb_PluginPutSetRequest()
        request.set = set
        request.set.message = message ?? ""
        request.base = state.head
        let response: Moonraftpb_PluginPutSetResponse = try await session.call(.pluginPutSet, request)
        return response.number
    }

    private static func show(
        _ changes: [String], _ state: Moonraftpb_PluginListResponse, inherits: Bool, _ session: Session
    ) {
        if inherits, state.head != state.active, let base = state.sets.first(where: { $0.number == state.head }) {
            let author = base.author.isEmpty ? "" : " by \(base.author)"
            session.line("It builds on set \(base.number)\(author), which is not active.")
        }
        for change in changes { session.line("  \(change)") }
    }
}
