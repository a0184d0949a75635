import MoonraftWire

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
