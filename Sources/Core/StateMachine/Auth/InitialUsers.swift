// The first users and roles of a cluster. They are one entry, so no crash leaves half of them. Only a cluster that has never had
// any takes it, so every member may propose its own file, however old that file is and however late the entry arrives.

import MoonraftFormats
import MoonraftWire

extension AuthState {
    /// Whether the cluster has never had a user or a role. Deleting all of them does not make this true again.
    package var isUnused: Bool { revision <= 1 && users.isEmpty && roles.isEmpty }

    /// Carries out the body of `Command.initialUsers`. An error changes nothing.
    package mutating func initialize(_ body: UnsafeRawBufferPointer) throws(ApplyError) -> [AuthChange] {
        guard isUnused else { throw .userExists }
        let request: Format_InitialUsers = try decodeProto(body)
        var next = self
        var changes: [AuthChange] = []
        for step in request.steps {
            guard let kind = UInt8(exactly: step.kind).flatMap(Command.Kind.init) else { throw .unknownCommand }
            let result = step.body.withUnsafeBytes { (bytes: UnsafeRawBufferPointer) in
                Result { () throws(ApplyError) in try next.apply(kind, bytes) }
            }
            if let change = try result.get() { changes.append(change) }
        }
        self = next
        return changes
    }
}

extension Command {
    /// - Parameter commands: commands about users and roles.
    package static func initialUsers(_ commands: [[UInt8]]) -> [UInt8] {
        var request = Format_InitialUsers()
        request.steps = commands.map { command in
            .with {
                $0.kind = UInt32(kind(of: command)?.rawValue ?? 0)
                $0.body = .init(body(of: command))
            }
        }
        return encode(kind: .initialUsers, origin: .core, body: request.encoded)
    }
}
