// The format of a log entry.
//
//   byte 0   format version, 1
//   byte 1   kind (`Command.Kind`)
//   byte 2   origin (`Command.Origin`)
//   byte 3   flags: bit 0 says that a tag follows, bit 1 that a caller follows, bit 2 that preconditions follow, bit 3
//            that the id of an activation follows, bit 4 that a write set follows, bit 5 that a time ends the entry, bit 6
//            that a signature follows; bit 7 is 0
//   then     with bit 0: 16 bytes that the state machine ignores (Replica/Peers/PeerMessage.swift)
//   then     with bit 3: 8 bytes little endian: the activation whose plugins evaluated the request
//            (Plugins/PluginState.swift); without it, 0
//   then     with bit 1: the caller (Auth/Caller.swift)
//   then     with bit 2: a varint with their length, and the preconditions (Preconditions/Precondition.swift)
//   then     with bit 4: a varint with its length, and the write set of plugins (WriteSets/PluginWriteSet.swift)
//   then     with bit 6, from feature level 0.9: a varint with its length, and the signature (MVCC/Author.swift)
//   then     the body: one protobuf message, or the bytes of a string
//   then     with bit 5: 8 bytes little endian: the leader's clock (Lineage/RevisionTimes.swift)
//
//   kind      body; messages without a package are those of proto/formats/state.proto
//   1 to 4    etcdserverpb.PutRequest, DeleteRangeRequest, TxnRequest, CompactionRequest
//   5         etcdserverpb.LeaseGrantRequest, the ID already chosen
//   6         etcdserverpb.LeaseRevokeRequest; origin core means that the lease expired
//   7         etcdserverpb.LeaseCheckpointRequest; ID 0 is no lease: it carries the lease clock forward by that many
//             milliseconds
//   8         etcdserverpb.AlarmRequest, the member already resolved
//   9         etcdserverpb.Member: a member publishes its name and client URLs
//   10        the cluster version as text, "3.6.0"
//   11        etcdserverpb.Member: new peer URLs for a member
//   12 to 22  the requests of etcdserverpb.Auth, with a hash as bcrypt writes it and never a password
//   23        Authenticate
//   25 to 27  moonraftpb.PluginPutPieceRequest, PluginPutSetRequest, PluginActivateRequest
//   28, 29    PluginVote, PluginConclusion
//   30        ImportStep
//   33        BeginLineage
//   34        RaiseFeatureLevel
//   35        PluginLogin
//   36        Concede
//   38        NamedRecord
//   39        InitialUsers
//
// An entry without bytes changes nothing. Requests are stored as the client sent them, after plugins have changed
// them. Applying therefore decodes them in place and copies only what it keeps. An invalid entry results in an error,
// the same one on every member and after every restart. It never stops the process.

import MoonraftBase
import MoonraftKVCodec
import MoonraftWire

/// The format of replicated commands.
package enum Command {
    package static let formatVersion: UInt8 = 1
    package static let headerSize = 4
    /// Set in byte 3 when a tag follows the header.
    package static let tagFlag: UInt8 = 1
    package static let tagSize = 16
    /// Set in byte 3 when a caller follows the header and the tag.
    package static let callerFlag: UInt8 = 2
    /// Set in byte 3 when preconditions follow the header, the tag and the caller.
    package static let preconditionsFlag: UInt8 = 4
    /// Set in byte 3 when the id of an activation follows the header and the tag.
    package static let activationFlag: UInt8 = 8
    package static let activationSize = 8
    /// Set in byte 3 when a write set precedes the body.
    package static let writeSetFlag: UInt8 = 16
    /// Set in byte 3 when a time follows the body.
    package static let timeFlag: UInt8 = 32
    package static let timeSize = 8
    /// Set in byte 3 when a signature precedes the body.
    private static let signatureFlag: UInt8 = 64

    /// The kinds of commands.
    package enum Kind: UInt8, CaseIterable, Sendable {
        case put = 1
        case deleteRange = 2
        case txn = 3
        case compact = 4
        case leaseGrant = 5
        case leaseRevoke = 6
        case leaseCheckpoint = 7
        case alarm = 8
        case memberUpdate = 9
        case clusterVersion = 10
        case memberURLs = 11
        case authEnable = 12
        case authDisable = 13
        case userAdd = 14
        case userDelete = 15
        case userChangePassword = 16
        case userGrantRole = 17
        case userRevokeRole = 18
        case roleAdd = 19
        case roleDelete = 20
        case roleGrantPermission = 21
        case roleRevokePermission = 22
        case authenticate = 23
        case pluginChunk = 25
        case pluginSet = 26
        case pluginActivate = 27
        case pluginVote = 28
        case pluginConclude = 29
        case importData = 30
        case beginLineage = 33
        case raiseFeatureLevel = 34
        case pluginLogin = 35
        case concede = 36
        case record = 38
        case initialUsers = 39
    }

    /// Who created a command.
    package enum Origin: UInt8, CaseIterable, Sendable {
        case client = 0
        case core = 1
        case plugin = 2
    }

    /// Encodes an entry with one allocation.
    ///
    /// - Parameters:
    ///   - caller: the user who issues it; nil while authentication is off.
    ///   - activation: the activation whose plugins evaluated the request; 0 for none.
    package static func encode(
        kind: Kind, origin: Origin = .client, body: UnsafeRawBufferPointer, caller: Caller? = nil,
        activation: UInt64 = 0
    ) -> [UInt8] {
        let size = headerSize + (activation == 0 ? 0 : activationSize) + (caller?.encodedSize ?? 0) + body.count
        return RawCursor.array(count: size) { entry in
            entry.byte(formatVersion)
            entry.byte(kind.rawValue)
            entry.byte(origin.rawValue)
            entry.byte((caller == nil ? 0 : callerFlag) | (activation == 0 ? 0 : activationFlag))
            if activation != 0 { withUnsafeBytes(of: activation.littleEndian) { entry.raw($0) } }
            caller?.write(to: &entry)
            entry.raw(body)
        }
    }

    /// Encodes an entry with one allocation.
    package static func encode(
        kind: Kind, origin: Origin = .client, body: [UInt8], caller: Caller? = nil
    ) -> [UInt8] {
        body.withUnsafeBytes { encode(kind: kind, origin: origin, body: $0, caller: caller) }
    }

    /// The parts of an entry. The slices point into the entry's memory.
    package struct Parts {
        package var kind: Kind
        package var origin: Origin
        /// The activation whose plugins evaluated the request; 0 for none.
        package var activation: UInt64 = 0
        /// An encoded `Caller`; empty when there is none.
        package var caller: UnsafeRawBufferPointer
        /// Encoded preconditions; empty when there are none.
        package var preconditions: UnsafeRawBufferPointer
        /// The encoded ``PluginWriteSet``; empty if there is none.
        package var writeSet: UnsafeRawBufferPointer
        /// The request and its user; empty if they are not known.
        package var signature = UnsafeRawBufferPointer(start: nil, count: 0)
        package var body: UnsafeRawBufferPointer
    }

    /// Splits an entry into its parts.
    ///
    /// - Throws: `unknownCommand` for another format version, an unknown kind or origin, unknown flags, or an
    ///   incomplete part.
    package static func parse(_ entry: UnsafeRawBufferPointer) throws(ApplyError) -> Parts {
        guard entry.count >= headerSize, entry[0] == formatVersion,
            let kind = Kind(rawValue: entry[1]), let origin = Origin(rawValue: entry[2])
        else { throw .unknownCommand }
        let flags = entry[3]
        if flags == 0 {
            let nothing = UnsafeRawBufferPointer(start: nil, count: 0)
            return Parts(
                kind: kind, origin: origin, caller: nothing, preconditions: nothing, writeSet: nothing,
                body: UnsafeRawBufferPointer(rebasing: entry[headerSize...]))
        }
        let entry = flags & timeFlag == 0 ? entry : UnsafeRawBufferPointer(rebasing: entry.dropLast(timeSize))
        let afterTag = flags & tagFlag == 0 ? headerSize : headerSize + tagSize
        let start = flags & activationFlag == 0 ? afterTag : afterTag + activationSize
        let knownFlags =
            tagFlag | callerFlag | preconditionsFlag | activationFlag | writeSetFlag | timeFlag | signatureFlag
        guard flags & ~knownFlags == 0, entry.count >= start else { throw .unknownCommand }
        let rest = UnsafeRawBufferPointer(rebasing: entry[start...])
        let size = flags & callerFlag == 0 ? 0 : try Caller.size(in: rest)
        let caller = UnsafeRawBufferPointer(rebasing: rest[..<size])
        var body = UnsafeRawBufferPointer(rebasing: rest[size...])
        let nothing = UnsafeRawBufferPointer(start: nil, count: 0)
        let preconditions = flags & preconditionsFlag == 0 ? nothing : try takeBlock(from: &body)
        let writeSet = flags & writeSetFlag == 0 ? nothing : try takeBlock(from: &body)
        let signature = flags & signatureFlag == 0 ? nothing : try takeBlock(from: &body)
        var parts = Parts(
            kind: kind, origin: origin, caller: caller, preconditions: preconditions, writeSet: writeSet,
            signature: signature, body: body)
        if start > afterTag {
            parts.activation = UInt64(littleEndian: entry.loadUnaligned(fromByteOffset: afterTag, as: UInt64.self))
        }
        return parts
    }

    /// Removes a length and that many bytes from the start of `bytes`, and returns the latter.
    ///
    /// - Throws: `unknownCommand` when they are incomplete.
    private static func takeBlock(from bytes: inout UnsafeRawBufferPointer) throws(ApplyError) -> UnsafeRawBufferPointer
    {
        var reader = ProtoReader(bytes)
        guard let block = try? reader.block() else { throw .unknownCommand }
        bytes = UnsafeRawBufferPointer(rebasing: bytes[(varintSize(UInt64(block.count)) + block.count)...])
        return block
    }

    /// Adds preconditions to an entry that has no tag, preconditions or write set.
    package static func requiring(_ preconditions: [UInt8], for entry: [UInt8]) -> [UInt8] {
        inserting(preconditions, preconditionsFlag, into: entry)
    }

    /// Adds an encoded ``PluginWriteSet`` to an entry that has neither a tag nor a write set.
    package static func adding(_ writeSet: [UInt8], to entry: [UInt8]) -> [UInt8] {
        inserting(writeSet, writeSetFlag, into: entry)
    }

    /// Adds a signature to an entry that has all its other parts, except the tag and the time.
    package static func signing(_ entry: [UInt8], with signature: [UInt8]) -> [UInt8] {
        inserting(signature, signatureFlag, into: entry)
    }

    /// An entry without a tag or a time, as a cluster below feature level 0.9 must get it.
    package static func unsigned(_ entry: [UInt8]) -> [UInt8] {
        entry.withUnsafeBytes { bytes in
            guard let parts = try? parse(bytes), !parts.signature.isEmpty else { return entry }
            let end = entry.count - parts.body.count
            var unsigned = entry
            unsigned.removeSubrange((end - parts.signature.count - varintSize(UInt64(parts.signature.count)))..<end)
            unsigned[3] &= ~signatureFlag
            return unsigned
        }
    }

    private static func inserting(_ block: [UInt8], _ flag: UInt8, into entry: [UInt8]) -> [UInt8] {
        let body = entry.withUnsafeBytes { bytes in (try? parse(bytes))?.body.count }
        let laterBlocks = flag == signatureFlag ? 0 : writeSetFlag | signatureFlag
        guard let body, entry[3] & (tagFlag | laterBlocks | flag) == 0 else {
            preconditionFailure("a block with flag \(flag) for an entry with flags \(entry.dropFirst(3).first ?? 0)")
        }
        var result = RawCursor.array(count: entry.count + varintSize(UInt64(block.count)) + block.count) { cursor in
            entry.withUnsafeBytes { entry in
                cursor.raw(UnsafeRawBufferPointer(rebasing: entry.dropLast(body)))
                cursor.varint(UInt64(block.count))
                block.withUnsafeBytes { cursor.raw($0) }
                cursor.raw(UnsafeRawBufferPointer(rebasing: entry.suffix(body)))
            }
        }
        result[3] |= flag
        return result
    }

    /// The size of an entry's body; 0 for an unknown entry.
    package static func bodySize(of entry: [UInt8]) -> Int {
        entry.withUnsafeBytes { (try? parse($0))?.body.count ?? 0 }
    }

    /// The message in an entry; empty for an unknown entry.
    package static func body(of entry: [UInt8]) -> [UInt8] {
        entry.withUnsafeBytes { bytes in (try? parse(bytes)).map { [UInt8]($0.body) } ?? [] }
    }

    /// The kind of an entry's command; nil when this version does not know it.
    package static func kind(of entry: [UInt8]) -> Kind? {
        entry.count >= headerSize ? Kind(rawValue: entry[1]) : nil
    }

    /// The lease of an expiry that scripts may have seen; nil for every other entry.
    package static func leaseOfScriptedExpiry(_ entry: [UInt8]) -> Int64? {
        guard kind(of: entry) == .leaseRevoke, origin(of: entry) == .core, entry[3] & writeSetFlag != 0 else {
            return nil
        }
        return entry.withUnsafeBytes { try? NumberFields(try parse($0).body)[1] }
    }

    /// Who created an entry's command; nil when this version does not know it.
    package static func origin(of entry: [UInt8]) -> Origin? {
        entry.count >= headerSize ? Origin(rawValue: entry[2]) : nil
    }

    /// Adds the id of an activation to an entry that has neither tag nor activation.
    package static func evaluated(_ entry: [UInt8], under activation: UInt64) -> [UInt8] {
        if activation == 0 { return entry }
        precondition(
            entry.count >= headerSize && entry[3] & (tagFlag | activationFlag) == 0, "an activation for a marked entry")
        var marked = ByteWriter(capacity: entry.count + activationSize)
        marked.bytes.append(contentsOf: entry[..<headerSize])
        marked.bytes[3] |= activationFlag
        withUnsafeBytes(of: activation.littleEndian) { marked.raw($0) }
        marked.bytes.append(contentsOf: entry[headerSize...])
        return marked.bytes
    }

    /// Adds a tag after the header, with one allocation. The entry must not have a tag yet, and the tag must have
    /// `tagSize` bytes.
    package static func tagged(_ entry: [UInt8], tag: [UInt8]) -> [UInt8] {
        precondition(
            entry.count >= headerSize && entry[3] & tagFlag == 0 && tag.count == tagSize,
            "tag of \(tag.count) bytes for an entry of \(entry.count)")
        var tagged = ByteWriter(capacity: entry.count + tagSize)
        entry.withUnsafeBytes { source in
            tagged.raw(UnsafeRawBufferPointer(rebasing: source[..<headerSize]))
            tagged.raw(tag)
            tagged.raw(UnsafeRawBufferPointer(rebasing: source[headerSize...]))
        }
        tagged.bytes[3] |= tagFlag
        return tagged.bytes
    }

    /// Adds the time to an entry. It is the last change before the entry enters the log.
    package static func stamp(_ entry: inout [UInt8], second: Int64, elapsed: Int64) {
        guard entry.count >= headerSize, entry[3] & timeFlag == 0 else { return }
        entry[3] |= timeFlag
        let time = EntryTime(second: second, elapsed: elapsed)
        withUnsafeBytes(of: time.bits.littleEndian) { entry.append(contentsOf: $0) }
    }

    /// The time of an entry; nil when it has none.
    @inline(__always) package static func time(of entry: [UInt8]) -> EntryTime? {
        guard entry.count >= headerSize + timeSize, entry[3] & timeFlag != 0, entry[0] == formatVersion else {
            return nil
        }
        let bits = entry.withUnsafeBytes { $0.loadUnaligned(fromByteOffset: $0.count - timeSize, as: Int64.self) }
        return EntryTime(bits: Int64(littleEndian: bits))
    }

    /// The tag of an entry; nil when it has none.
    package static func tagBytes(of entry: [UInt8]) -> ArraySlice<UInt8>? {
        guard entry.count >= headerSize + tagSize, entry[3] & tagFlag != 0 else { return nil }
        return entry[headerSize..<(headerSize + tagSize)]
    }
}

// Builds the commands that the core itself proposes, and those whose request a member completes.
extension Command {
    package static func compact(
        revision: Int64, physical: Bool = false, origin: Origin = .client, caller: Caller? = nil
    ) -> [UInt8] {
        let request = Etcdserverpb_CompactionRequest.with {
            $0.revision = revision
            $0.physical = physical
        }
        return encode(kind: .compact, origin: origin, body: request.encoded, caller: caller)
    }

    /// Clients cannot choose this id, so a put with this lease always fails with `leaseNotFound`.
    package static let neverGrantedLease = Int64.min

    /// The caller becomes the owner of the lease.
    package static func leaseGrant(
        id: Int64, ttlSeconds: Int64, origin: Origin = .client, caller: Caller? = nil
    ) -> [UInt8] {
        build(.leaseGrant, origin, caller) { writer in
            writer.int64(1, ttlSeconds)
            writer.int64(2, id)
        }
    }

    /// Origin `core` means that the lease has expired.
    package static func leaseRevoke(id: Int64, origin: Origin = .client, caller: Caller? = nil) -> [UInt8] {
        build(.leaseRevoke, origin, caller) { $0.int64(1, id) }
    }

    package static func leaseCheckpoint(
        _ checkpoints: [(id: Int64, remainingSeconds: Int64)], clockMilliseconds: Int64 = 0
    ) -> [UInt8] {
        var request = Etcdserverpb_LeaseCheckpointRequest()
        // The clock comes first, so that it is correct for the leases that follow.
        if clockMilliseconds > 0 { request.checkpoints.append(.with { $0.remainingTtl = clockMilliseconds }) }
        for checkpoint in checkpoints {
            request.checkpoints.append(
                .with {
                    $0.id = checkpoint.id
                    $0.remainingTtl = checkpoint.remainingSeconds
                })
        }
        return encode(kind: .leaseCheckpoint, origin: .core, body: request.encoded)
    }

    package static func alarm(
        _ action: AlarmAction, member: MemberID, type: AlarmType?, origin: Origin = .client, caller: Caller? = nil
    ) -> [UInt8] {
        let request = Etcdserverpb_AlarmRequest.with {
            $0.action = action
            $0.memberID = member.rawValue
            $0.alarm = type?.proto ?? .none
        }
        return encode(kind: .alarm, origin: origin, body: request.encoded, caller: caller)
    }

    package static func memberUpdate(_ member: Member) -> [UInt8] {
        encode(kind: .memberUpdate, origin: .core, body: member.encoded)
    }

    package static func memberURLs(id: MemberID, _ peerURLs: [String], caller: Caller? = nil) -> [UInt8] {
        let member = Member(id: id, name: "", peerURLs: peerURLs, clientURLs: [])
        return encode(kind: .memberURLs, body: member.encoded, caller: caller)
    }

    package static func clusterVersion(_ version: String) -> [UInt8] {
        encode(kind: .clusterVersion, origin: .core, body: Array(version.utf8))
    }

    /// Writes the body directly into the entry. Grants and revocations are frequent.
    private static func build(
        _ kind: Kind, _ origin: Origin, _ caller: Caller? = nil, _ body: (inout ByteWriter) -> Void
    ) -> [UInt8] {
        var writer = ByteWriter(reusing: encode(kind: kind, origin: origin, body: [], caller: caller))
        body(&writer)
        return writer.bytes
    }
}
