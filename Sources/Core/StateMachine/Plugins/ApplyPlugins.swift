// The commands that change the cluster's plugins, and the check that a write was evaluated by the active ones.

import MoonraftBase
import MoonraftFormats
import MoonraftWire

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
    /// Rejects a request that was evaluated by plugins other than the active ones. A command of the core was evaluated if it has
    /// a write set.
    ///
    /// - Throws: `pluginsChanged`.
    func checkActivation(_ command: Command.Parts) throws(ApplyError) {
        if command.origin != .core || !command.writeSet.isEmpty, command.kind.isBoundToActivation {
            throw .pluginsChanged
        }
    }

    func applyPlugins(_ kind: Command.Kind, _ body: UnsafeRawBufferPointer) throws(ApplyError) -> ApplyResult {
        var response: [UInt8] = []
        var effect = ApplyEffect.pluginsStored
        switch kind {
        case .pluginChunk:
            let chunk: Moonraftpb_PluginPutPieceRequest = try decodeProto(body)
            try rejectGrowth(cost: Int64(chunk.data.count))
            try plugins.add(chunk: Array(chunk.data), Int(chunk.index), of: Int(chunk.count), digest: chunk.digest)
        case .pluginSet:
            let request: Moonraftpb_PluginPutSetRequest = try decodeProto(body)
            guard request.hasSet else { throw .malformed }
            let number = try plugins.add(
                PluginSetRecord(proto: request.set), base: request.anyBase ? nil : request.base)
            response = Moonraftpb_PluginPutSetResponse.with { $0.number = number }.encoded
        case .pluginActivate:
            let activation = try plugins.activate(PluginState.Target(body))
            response = Moonraftpb_PluginActivateResponse.with { $0.activation = activation.proto }.encoded
            if plugins.pending != nil { effect = .pluginsProposed(activation) }
        case .pluginVote:
            let vote: Format_PluginVote = try decodeProto(body)
            let ended = try plugins.vote(vote.activation, by: MemberID(vote.member), rejection: vote.rejection)
            if let ended { effect = .pluginsDecided(ended) }
        case .pluginConclude:
            let request: Format_PluginConclusion = try decodeProto(body)
            let ended = plugins.conclude(
                request.activation, members: memberByID.keys.sorted(), absent: request.absent.map { MemberID($0) },
                by: MemberID(request.member),
                rejection: request.rejection, revision: store.currentRevision)
            if let ended { effect = .pluginsDecided(ended) }
        case .pluginLogin: effect = .pluginLogin(try PluginLogin(body))
        default: throw .unknownCommand
        }
        return ApplyResult(revision: store.currentRevision, body: response, effect: effect)
    }
}

extension PluginState.Target: ProtobufRepresentable {
    package init(proto: Moonraftpb_PluginActivateRequest) throws(ApplyError) {
        switch proto.target {
        case .set: self = proto.set == 0 ? .head : .set(proto.set)
        case .previous: self = .previous
        case .none: self = .none
        case .UNRECOGNIZED: throw .malformed
        }
    }

    package var proto: Moonraftpb_PluginActivateRequest {
        .with {
            switch self {
            case .set(let number): $0.set = number
            case .head: break
            case .previous: $0.target = .previous
            case .none: $0.target = .none
            }
        }
    }
}

extension Command {
    package static func pluginChunk(
        _ data: [UInt8], _ index: Int, of count: Int, digest: String, caller: Caller? = nil
    ) -> [UInt8] {
        let request = Moonraftpb_PluginPutPieceRequest.with {
            $0.digest = digest
            $0.index = UInt32(clamping: index)
            $0.count = UInt32(clamping: count)
            $0.data = .init(data)
        }
        return encode(kind: .pluginChunk, body: request.encoded, caller: caller)
    }

    /// - Parameter base: the head on which the set was built; nil for any.
    package static func pluginSet(_ set: PluginSetRecord, base: UInt64?, caller: Caller? = nil) -> [UInt8] {
        let request = Moonraftpb_PluginPutSetRequest.with {
            $0.set = set.proto
            $0.base = base ?? 0
            $0.anyBase = base == nil
        }
        return encode(kind: .pluginSet, body: request.encoded, caller: caller)
    }

    package static func pluginActivate(_ target: PluginState.Target, caller: Caller? = nil) -> [UInt8] {
        encode(kind: .pluginActivate, body: target.encoded, caller: caller)
    }

    /// A member's response to an activation.
    ///
    /// - Parameter rejection: why the member cannot load the set; empty if it has.
    package static func pluginVote(_ activation: UInt64, by member: MemberID, rejection: String = "") -> [UInt8] {
        let vote = Format_PluginVote.with {
            $0.activation = activation
            $0.member = member.rawValue
            $0.rejection = rejection
        }
        return encode(kind: .pluginVote, origin: .core, body: vote.encoded)
    }

    /// The leader's decision about an activation.
    ///
    /// - Parameters:
    ///   - absent: members that cannot be reached. The set takes effect without their response.
    ///   - rejection: why the activation fails, because of `member`; empty if the set takes effect.
    package static func pluginConclude(
        _ activation: UInt64, absent: [MemberID], member: MemberID = 0, rejection: String = ""
    ) -> [UInt8] {
        let conclusion = Format_PluginConclusion.with {
            $0.activation = activation
            $0.absent = absent.map(\.rawValue)
            $0.member = member.rawValue
            $0.rejection = rejection
        }
        return encode(kind: .pluginConclude, origin: .core, body: conclusion.encoded)
    }
}

/// A password that a plugin has accepted. Every member learns it from the log, and keeps it in memory only.
package struct PluginLogin: Equatable, Sendable, ProtobufRepresentable {
    package var token: String
    /// The id of the binding.
    package var plugin: String
    /// A digest of the binding's files and configuration.
    package var fingerprint: String
    package var user: String
    package var roles: [String]
    /// Seconds since 1970; nil if only disuse ends it.
    package var expires: Double?
    /// What the plugin needs to check the login again. If it is empty, the login ends when the fingerprint changes.
    package var session: [UInt8]

    package init(
        token: String, plugin: String, fingerprint: String, user: String, roles: [String], expires: Double?,
        session: [UInt8]
    ) {
        self.token = token
        self.plugin = plugin
        self.fingerprint = fingerprint
        self.user = user
        self.roles = roles
        self.expires = expires
        self.session = session
    }

    package init(proto: Format_PluginLogin) throws(ApplyError) {
        if proto.token.isEmpty || proto.user.isEmpty { throw .malformed }
        self.init(
            token: proto.token, plugin: proto.plugin, fingerprint: proto.fingerprint, user: proto.user,
            roles: proto.roles,
            expires: proto.hasExpires ? proto.expires : nil, session: Array(proto.session))
    }

    package var proto: Format_PluginLogin {
        .with {
            $0.token = token
            $0.plugin = plugin
            $0.fingerprint = fingerprint
            $0.user = user
            $0.roles = roles
            if let expires { $0.expires = expires }
            $0.session = .init(session)
        }
    }
}

extension Command {
    package static func pluginLogin(_ login: PluginLogin) -> [UInt8] {
        encode(kind: .pluginLogin, origin: .core, body: login.encoded)
    }
}
