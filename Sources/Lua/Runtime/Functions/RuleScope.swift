/// What the rules of a request need besides the state of a hook.
struct RuleScope {
    /// The change that a rule is judging, and the writes through which it reads, once it has read.
    var change: ShownChange?
    var requestWrites: RequestWrites?
    /// What the member deletes by itself, while the request has only what scripts have added to that.
    var forcedWrites: ArraySlice<PluginOp> = []
    var judgesLargeDelete = false
}

/// The change that a rule of a request is judging.
struct ShownChange {
    enum Side {
        case missing
        /// The pair before the request, if there is one.
        case stored
        /// The pair after it.
        case written
    }

    let change: KeyChange
    var old = Side.stored
    var new: Side
    var cause: ChangeCause
    /// Nil until somebody has asked.
    var stored: PluginKeyValue??
    /// The size of the values that rules have got. Their budgets grow with it.
    var bytesRead = 0
    /// Whether the rules of this VM have it already.
    var isKnownToLua = false
    /// Whether a rule has read `old` or `cause` of a put.
    var hasShownContext = false

    /// The delete that follows when the lease of the new pair ends.
    var endOfLease: ShownChange {
        ShownChange(change: change, old: new, new: .missing, cause: .lease, stored: stored)
    }

    /// The same change if the key were new, and the request wrote the pair that is stored.
    var withStoredPair: ShownChange {
        let isPut = new == .written
        return ShownChange(
            change: change, old: isPut ? .missing : .stored, new: isPut ? .stored : .missing, cause: cause,
            stored: stored)
    }
}

/// Where a paused run continues.
struct RuleProgress {
    let changes: [KeyChange]
    let next: Int
    /// Nil if no rule has edited a value.
    let editedOps: [PluginOp]?
    let notes: HookNotes
    let requestWrites: RequestWrites?
}
