import ArgumentParser
import FoundationEssentials
import Moonraft
import MoonraftStateMachine
import MoonraftText
import MoonraftWire
import SwiftProtobuf

/// The options of all commands that store a new set.
struct NewSetOptions: ParsableArguments {
    @Option(help: "A file with [[plugin]] tables for the set. Other plugins keep theirs.", completion: .file())
    var bindings: String?
    @Option(name: .shortAndLong, help: "Why the set is pushed. `plugin list` shows it.") var message: String?

    var file: String { bindings ?? "" }

    /// The text of `--bindings`; empty without it. This also checks `--message`, before anything is sent.
    fileprivate func read() throws(CommandError) -> String {
        guard (message ?? "").utf8.count <= PluginState.maxMessageBytes else {
            throw .badArguments("--message has more than \(PluginState.maxMessageBytes) bytes")
        }
        if file.isEmpty { return "" }
        do { return try TextFile.read(file) } catch { throw CommandError(.error, "cannot read \(file): \(error)") }
    }
}

/// Stores a set that `moonraft plugin draft` derives from the last one. That program has Lua, so it can check the set.
enum NewPluginSet {
    static func store(
        _ change: PluginDraftRequest.Change, _ options: NewSetOptions, _ session: Session
    ) async throws(CommandError) {
        var draft = PluginDraftRequest(change)
        draft.bindings = try options.read()
        draft.bindingsFile = options.file
        let state: Moonraftpb_PluginListResponse = try await session.call(.pluginList, Moonraftpb_PluginListRequest())
        var pushed = [PluginArchive]()
        var inherits = true
        if case .push(let archives, let replace, _) = change {
            pushed = archives
            inherits = !replace
        }
        for entry in state.sets.first(where: { inherits && $0.number == state.head })?.packages ?? [] {
            if (pushed + draft.inherited).contains(where: { $0.digest == entry.digest }) { continue }
            let files = try await PluginSetFiles.download(entry, session)
            draft.inherited.append(
                PluginArchive(name: entry.name, version: entry.version, digest: entry.digest, files: files))
        }
        do {
            draft.state = Data(try state.serializedBytes() as [UInt8])
            let output = try await ServerProgram.output(of: ["plugin", "draft"], input: JSONEncoder().encode(draft))
            switch try JSONDecoder().decode(PluginDraftResult.self, from: output) {
            case .rejected(let message, let hint): throw CommandError(.error, message, hint: hint)
            case .set(let encoded, let warnings, let changes):
                for warning in warnings { session.warn("Warning: \(warning)") }
                var request = Moonraftpb_PluginPutSetRequest()
                request.set = try Moonraftpb_PluginSet(serializedBytes: [UInt8](encoded))
                request.set.message = options.message ?? ""
                request.base = state.head
                let number = try await upload(
                    pushed.filter { !state.packages.contains($0.digest) }, and: request, session)
                let names = request.set.packages.map { "\($0.name) \($0.version)" + $0.shadowNote }
                session.line("Set \(number) pushed: \(names.joined(separator: ", "))")
                // The first set has nothing but what its line names.
                if state.head != 0 { show(changes, state, inherits: inherits, session) }
                session.line("`\(Program.name) plugin activate` activates it")
            }
        } catch {
            throw CommandError(error)
        }
    }

    private static func upload(
        _ archives: [PluginArchive], and request: Moonraftpb_PluginPutSetRequest, _ session: Session
    ) async throws -> UInt64 {
        for piece in try archives.flatMap(MoonraftClient.Plugins.pieces) {
            let _: Moonraftpb_PluginPutPieceResponse = try await session.call(.pluginPutPiece, piece)
        }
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
