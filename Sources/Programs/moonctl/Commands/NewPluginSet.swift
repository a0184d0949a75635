import ArgumentParser
import FoundationEssentials
import Moonraft
import MoonraftCommandKit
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

/// A change of one plugin: a set that is derived from the active one, and takes its place in the same command.
struct ActiveSetChange {
    let draft: NewPluginSet.Draft
    /// The packages of the active set, except those from this machine.
    let inherited: [PluginArchive]
    private let pushed: [PluginArchive]
    private let state: Moonraftpb_PluginListResponse
    private let session: Session

    init(_ request: PluginDraftRequest, pushing pushed: [PluginArchive] = [], _ session: Session)
        async throws(CommandError)
    {
        let state = try await PluginSetCommands.sets(session)
        var request = request
        request.inherited = try await NewPluginSet.packages(of: state.active, besides: pushed, state, session)
        var base = state
        base.head = state.active
        draft = try await NewPluginSet.draft(request, base, session)
        inherited = request.inherited
        self.pushed = pushed
        self.state = state
        self.session = session
    }

    var active: Moonraftpb_PluginSet { state.activeSet }
    var isEmpty: Bool { draft.changes.isEmpty && Set(draft.set.packages) == Set(active.packages) }

    func show() {
        for change in draft.changes { session.line(Columns.line(change)) }
        if state.head > state.active, state.active != 0 {
            session.line("Set \(state.head) is not active, so its changes are left out")
        }
    }

    func activate(message: String?, wait: Duration) async throws(CommandError) {
        var request = Moonraftpb_PluginActivateRequest()
        // The cluster stores no empty set.
        if draft.set.packages.isEmpty {
            request.target = .none
        } else {
            request.set = try await NewPluginSet.upload(
                pushed, and: draft.set, message: message, unchangedState(), session)
        }
        _ = try await unchangedState()
        try await PluginSetCommands.activate(request, session, wait: wait) { own, now throws(CommandError) in
            // An activation has no condition, so another one can still have ended between the last two calls.
            let others = now.ended.filter { $0.reason.isEmpty && $0.id > state.activation && $0.id < own.id }
            guard let displaced = others.last else { return }
            if now.activation == own.id {
                var back = Moonraftpb_PluginActivateRequest()
                back.target = displaced.set == 0 ? .none : .set
                back.set = displaced.set
                try await PluginSetCommands.activate(back, session, wait: wait)
            }
            throw Self.overtaken
        }
    }

    /// The present state, if no other activation has succeeded or is in progress.
    private func unchangedState() async throws(CommandError) -> Moonraftpb_PluginListResponse {
        let now = try await PluginSetCommands.sets(session)
        guard now.activation == state.activation, !now.hasPending else { throw Self.overtaken }
        return now
    }

    private static let overtaken = CommandError(
        .error, "somebody else has activated plugins in the meantime",
        hint: "Run the command again, so that it builds on their change.")
}

extension Moonraftpb_PluginListResponse {
    /// Empty if none is active.
    var activeSet: Moonraftpb_PluginSet { sets.first { $0.number == active } ?? Moonraftpb_PluginSet() }
}
