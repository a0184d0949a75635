// What tests ask of a served node with the messages of the generated code.

import Foundation
import MoonraftBase
import MoonraftBlockingClient
import MoonraftRPC
import MoonraftReplica
import MoonraftWire
import SwiftProtobuf
import Testing

@testable import MoonraftAPI

extension BlockingStream {
    /// The next message within 30 seconds. Nil if the stream ends or nothing comes.
    func next<Message: SwiftProtobuf.Message>(_ type: Message.Type = Message.self) throws -> Message? {
        guard case .message(let bytes) = receive(timeout: .seconds(30)) else { return nil }
        return try Message(serializedBytes: bytes)
    }
}

extension ServedNode {
    func write(_ key: String, _ value: String = "v", as token: [(String, String)] = []) -> RPCStatus {
        let put = Etcdserverpb_PutRequest.with {
            $0.key = Data(key.utf8)
            $0.value = Data(value.utf8)
        }
        return call(.put, put.encoded, metadata: token)
    }

    func read(_ key: String) throws -> Mvccpb_KeyValue? {
        let range = Etcdserverpb_RangeRequest.with { $0.key = Data(key.utf8) }
        return try Etcdserverpb_RangeResponse(serializedBytes: try response(.range, range.encoded)).kvs
            .first
    }

    func delete(_ key: String, to end: String = "") -> RPCStatus {
        let delete = Etcdserverpb_DeleteRangeRequest.with {
            $0.key = Data(key.utf8)
            $0.rangeEnd = Data(end.utf8)
        }
        return call(.deleteRange, delete.encoded)
    }

    func grantLease(_ id: Int64) -> RPCStatus {
        call(
            .leaseGrant,
            Etcdserverpb_LeaseGrantRequest.with {
                $0.id = id
                $0.ttl = 600
            }.encoded)
    }

    // MARK: Users

    /// Switches authentication on. The user `root` may do everything, and `guest` may use the key `open`. The password of
    /// both is `secret`.
    func switchAuthenticationOn() {
        let permission = Etcdserverpb_AuthRoleGrantPermissionRequest.with {
            $0.name = "guest"
            $0.perm.permType = .readwrite
            $0.perm.key = Data("open".utf8)
        }
        for name in ["root", "guest"] {
            #expect(
                call(.roleAdd, Etcdserverpb_AuthRoleAddRequest.with { $0.name = name }.encoded) == .ok)
            let user = Etcdserverpb_AuthUserAddRequest.with {
                $0.name = name
                $0.password = "secret"
            }
            #expect(call(.userAdd, user.encoded) == .ok)
            let grant = Etcdserverpb_AuthUserGrantRoleRequest.with {
                $0.user = name
                $0.role = name
            }
            #expect(call(.userGrantRole, grant.encoded) == .ok)
        }
        #expect(call(.roleGrantPermission, permission.encoded) == .ok)
        #expect(call(.authEnable) == .ok)
    }

    /// The metadata with which a user makes requests.
    func logIn(_ user: String, _ password: String = "secret") throws -> [(String, String)] {
        let login = Etcdserverpb_AuthenticateRequest.with {
            $0.name = user
            $0.password = password
        }
        let response = try Etcdserverpb_AuthenticateResponse(
            serializedBytes: try response(.authenticate, login.encoded))
        return [("token", response.token)]
    }
}
