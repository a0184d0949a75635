// moonraftpb.Accounts/Declare: remembers which file a user has come from, for `moonctl auth apply`. Both messages are JSON in
// a BytesValue, as the record is.

import FoundationEssentials
import MoonraftAPI
import MoonraftAccounts
import MoonraftBase
import MoonraftModuleKit
import MoonraftNode
import MoonraftStateMachine
import MoonraftWire
import SwiftProtobuf

final class UserOriginService: Module {
    private static let method = Method(
        MethodDefinition(
            "moonraftpb.Accounts", "Declare", callers: .root, traits: .isServedWithoutData, auditKind: .userList))
    /// Room for the name and the version of the record.
    private static let maxRecordBytes = NamedRecords.maxCommandBytes - 64

    private let node: Node

    init(_ member: MemberHandle) { node = member.node }

    var routes: [MethodRoute] { [.unary(Self.method) { [self] in try serve($0, $1) }] }

    /// Plugins evaluate it like a list of the users.
    private func serve(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let json: Google_Protobuf_BytesValue = try decodeMessage(message)
        guard let declaration = try? JSONDecoder().decode(UserOrigins.Declaration.self, from: json.value) else {
            throw RPCStatus(.invalidArgument, "moonraft: the declaration of users is malformed")
        }
        request.admit(.userList, UnsafeRawBufferPointer(start: nil, count: 0)) { [self] request, _ in
            request.whenReadable(serializable: false) { [self] in try store(declaration, request) }
        }
    }

    /// After a race with another call, `moonctl` begins again.
    private func store(_ declaration: UserOrigins.Declaration, _ request: Request) throws {
        let record = node.record(UserOrigins.recordName)
        let origins = UserOrigins(record: record.value)
        let present = node.auth.creations
        let leavers = try JSONEncoder().encode(origins.leavers(of: declaration, present: present))
        let response = Google_Protobuf_BytesValue(leavers).encoded
        let next = origins.adding(declaration, present: present)
        // A read-only copy, and a cluster that waits for an import, take no users.
        let isKept = !declaration.isDryRun && node.status.replicaServing == .yes
        if !isKept || next == origins { return request.respond(response) }
        let command = try Self.command(replacing: record, with: next)
        request.ask(isCostly: false, { [node] in node.propose(command, waiter: $0) }) { applied in
            if let error = applied.result.error { throw error }
            request.respond(response)
        }
    }

    static func command(replacing record: NamedRecord, with origins: UserOrigins) throws -> [UInt8] {
        let value = Array(try JSONEncoder().encode(origins))
        guard value.count <= maxRecordBytes else {
            throw RPCStatus(.unimplemented, "moonraft: the cluster cannot remember the files of so many users")
        }
        return Command.record(replacing: record, with: value)
    }
}

extension AuthState {
    var creations: UserOrigins.Creations {
        Dictionary(sortedUsers.map { ($0.name.text, $0.createdAt) }) { first, _ in first }
    }
}
