// The commands that change the cluster's plugins, and the check that a write was evaluated by the active ones.

import MoonraftKVCodec

extension Command.Kind {
    /// Whether a request must have been evaluated by the plugins that are active at its position in the log. The body
    /// of these commands is the request itself, so it can be evaluated again. Other requests are evaluated when they
    /// arrive.
    var isBoundToActivation: Bool {
        switch self {
        case .put, .deleteRange, .txn, .compact, .leaseGrant, .leaseRevoke: true
        default: false
        }
    }
}

extension StateMachine {
    /// Rejects a request of a client or a timer that was evaluated by plugins other than the active ones.
    ///
    /// - Throws: `pluginsChanged`.
    func checkActivation(_ command: Command.Parts) throws(ApplyError) {
        if command.origin != .core, command.kind.isBoundToActivation { throw .pluginsChanged }
    }

    func applyPlugins(_ kind: Command.Kind, _ body: UnsafeRawBufferPointer) throws(ApplyError) -> ApplyResult {
        let request = try PluginCommand(kind, body)
        var response = ByteWriter(capacity: 16)
        var effect = ApplyEffect.pluginsStored
        switch kind {
        case .pluginChunk:
            try rejectGrowth(cost: Int64(request.data.count))
            try plugins.add(chunk: request.data, request.index, of: request.count, digest: request.digest)
        case .pluginSet:
            guard let set = request.set else { throw .malformed }
            if set.hasDetails { newestCommand = max(newestCommand, Command.Kind.pluginSetDetails) }
            response.uint64(2, try plugins.add(set, base: request.isAnyBase ? nil : request.base))
        case .pluginActivate:
            let activation = try plugins.activate(request.target)
            response.nested(2) { activation.encode(into: &$0) }
            if plugins.pending != nil { effect = .pluginsProposed(activation) }
        case .pluginVote:
            let ended = try plugins.vote(request.activation, by: request.member, rejection: request.rejection)
            if let ended { effect = .pluginsDecided(ended) }
        case .pluginConclude:
            let ended = plugins.conclude(
                request.activation, members: memberByID.keys.sorted(), absent: request.absent, by: request.member,
                rejection: request.rejection, revision: store.currentRevision)
            if let ended { effect = .pluginsDecided(ended) }
        default: throw .unknownCommand
        }
        return ApplyResult(revision: store.currentRevision, body: response.bytes, effect: effect)
    }
}

/// The fields of all messages about plugins. `Command` lists their numbers.
private struct PluginCommand {
    var digest = ""
    var index = 0
    var count = 0
    var data: [UInt8] = []
    var set: PluginSetRecord?
    var base: UInt64 = 0
    var isAnyBase = false
    var target = PluginState.Target.head
    var activation: UInt64 = 0
    var member: UInt64 = 0
    var absent: [UInt64] = []
    var rejection = ""

    init(_ kind: Command.Kind, _ body: UnsafeRawBufferPointer) throws(ApplyError) {
        var number: UInt64 = 0
        var targetKind: UInt64 = 0
        try readFields(body) { (reader, tag) throws(DecodeError) in
            switch (kind, tag.field) {
            case (.pluginChunk, 1): digest = try reader.text(tag)
            case (.pluginChunk, 2): index = Int(clamping: try reader.uint64(tag))
            case (.pluginChunk, 3): count = Int(clamping: try reader.uint64(tag))
            case (.pluginChunk, 4): data = try reader.slice(tag).array
            case (.pluginSet, 1):
                guard let set = try? PluginSetRecord(try reader.slice(tag)) else { throw .truncated }
                self.set = set
            case (.pluginSet, 2): base = try reader.uint64(tag)
            case (.pluginSet, 3): isAnyBase = try reader.bool(tag)
            case (.pluginActivate, 1): number = try reader.uint64(tag)
            case (.pluginActivate, 2): targetKind = try reader.uint64(tag)
            case (.pluginVote, 1), (.pluginConclude, 1): activation = try reader.uint64(tag)
            case (.pluginVote, 2), (.pluginConclude, 3): member = try reader.uint64(tag)
            case (.pluginVote, 3), (.pluginConclude, 4): rejection = try reader.text(tag)
            case (.pluginConclude, 2): absent.append(try reader.uint64(tag))
            default: try reader.skip(tag)
            }
        }
        switch targetKind {
        case 0: target = number == 0 ? .head : .set(number)
        case 1: target = .previous
        case 2: target = .none
        default: throw .malformed
        }
    }
}

extension Command {
    package static func pluginChunk(
        _ data: [UInt8], _ index: Int, of count: Int, digest: String, caller: Caller? = nil
    ) -> [UInt8] {
        build(.pluginChunk, .client, caller) { writer in
            writer.string(1, digest)
            writer.uint64(2, UInt64(index))
            writer.uint64(3, UInt64(count))
            writer.data(4, data)
        }
    }

    /// - Parameter base: the head on which the set was built; nil for any.
    package static func pluginSet(_ set: PluginSetRecord, base: UInt64?, caller: Caller? = nil) -> [UInt8] {
        build(.pluginSet, .client, caller) { writer in
            writer.nested(1) { set.encode(into: &$0) }
            writer.uint64(2, base ?? 0)
            writer.bool(3, base == nil)
        }
    }

    /// The set in an entry, and the head on which it was built; nil for any other entry.
    package static func pluginSet(in entry: [UInt8]) -> (set: PluginSetRecord, base: UInt64?)? {
        guard kind(of: entry) == .pluginSet else { return nil }
        return entry.withUnsafeBytes { bytes in
            guard let command = try? PluginCommand(.pluginSet, try parse(bytes).body) else { return nil }
            return command.set.map { ($0, command.isAnyBase ? nil : command.base) }
        }
    }

    package static func pluginActivate(_ target: PluginState.Target, caller: Caller? = nil) -> [UInt8] {
        build(.pluginActivate, .client, caller) { writer in
            switch target {
            case .set(let number): writer.uint64(1, number)
            case .head: break
            case .previous: writer.uint64(2, 1)
            case .none: writer.uint64(2, 2)
            }
        }
    }

    /// A member's response to an activation.
    ///
    /// - Parameter rejection: why the member cannot load the set; empty if it has.
    package static func pluginVote(_ activation: UInt64, by member: UInt64, rejection: String = "") -> [UInt8] {
        build(.pluginVote, .core) { writer in
            writer.uint64(1, activation)
            writer.uint64(2, member)
            writer.string(3, rejection)
        }
    }

    /// The leader's decision about an activation.
    ///
    /// - Parameters:
    ///   - absent: members that cannot be reached. The set takes effect without their response.
    ///   - rejection: why the activation fails, because of `member`; empty if the set takes effect.
    package static func pluginConclude(
        _ activation: UInt64, absent: [UInt64], member: UInt64 = 0, rejection: String = ""
    ) -> [UInt8] {
        build(.pluginConclude, .core) { writer in
            writer.uint64(1, activation)
            for id in absent { writer.uint64(2, id) }
            writer.uint64(3, member)
            writer.string(4, rejection)
        }
    }
}
