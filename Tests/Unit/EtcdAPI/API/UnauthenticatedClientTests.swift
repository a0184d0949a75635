// What a client without a login can make the API do.

import Foundation
import MoonraftAdminWire
import MoonraftBase
import MoonraftKVCodec
import MoonraftRPC
import MoonraftStateMachine
import MoonraftWire
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture

@Suite struct UnauthenticatedClientTests {
    private let nobody = RPCStatus(ApplyError.userNameEmpty)
    private let twice = Encoded.txn(putting: ["k", "k"])
    /// Has too many operations for any user.
    private let wide = Encoded.txn(putting: (0..<1100).map { "k\($0)" })

    private func cost(_ message: [UInt8], of method: MoonraftAPI.Method = .txn) -> DecodingCost {
        message.withUnsafeBytes { DecodingCost($0, of: method) }
    }

    @Test func theCostOfAMessageCountsItsBytesAndAllNestedFields() {
        // Each put is a field of the transaction, of the operation, and has two fields itself.
        #expect(cost(Encoded.txn(putting: (0..<1024).map { "k\($0)" })) == .low)
        #expect(cost(Encoded.txn(putting: (0..<1025).map { "k\($0)" })) == .manyFields)
        #expect(cost(wide, of: .put) == .low)
        #expect(cost(Encoded.put("k", String(repeating: "v", count: DecodingCost.maxLowBytes)), of: .put) == .long)
        let json = [4096, 4097].map { count in
            Array(String(repeating: "{}", count: count).utf8).withUnsafeBytes { DecodingCost(json: $0) }
        }
        #expect(json == [.low, .manyFields])
    }

    private func nested(_ txn: [UInt8], depth: Int) -> [UInt8] {
        (0..<depth).reduce(txn) { inner, _ in
            var operation = ByteWriter(capacity: 64)
            var outer = ByteWriter(capacity: 64)
            operation.data(4, inner)
            outer.data(2, operation.bytes)
            return outer.bytes
        }
    }

    @Test func aDryRunCostsAsMuchAsItsTransaction() throws {
        let dryRun = try Moonraftpb_DryRunRequest.with { $0.request.requestTxn = try .init(serializedBytes: wide) }
        #expect(cost(dryRun.encoded, of: .dryRun) == .manyFields)
    }

    @Test func deepOperationsCostMoreBecauseTheirPathsAreLong() {
        let txn = Encoded.txn(putting: (0..<128).map { "k\($0)" })
        #expect(cost(txn) == .low && cost(nested(txn, depth: 8)) == .manyFields)
    }

    @Test func operationsAreCountedWithoutDecodingByTheSameRule() {
        for (width, depth) in [(4, 0), (5, 0), (2, 2), (3, 2), (1, 3), (1, 4)] {
            nested(Encoded.txn(putting: (0..<width).map { "k\($0)" }), depth: depth).withUnsafeBytes { txn in
                let isValid = (try? RequestCheck.txn(try TxnRequestView(txn), maxOps: 4)) != nil
                #expect(isValid == (width + depth <= 4))
                #expect(RequestCheck.hasTooManyOperations(txn, maxOps: 4) == !isValid, "\(width) at depth \(depth)")
            }
        }
    }

    @Test func theCallerIsRejectedBeforeItsArgumentsAreChecked() throws {
        try withUsers { served, root, _ in
            #expect(served.call(.txn, twice, metadata: root) == RPCStatus(ApplyError.duplicateKey))
            #expect(served.call(.txn, wide, metadata: root) == RPCStatus(ApplyError.tooManyOperations))
            for message in [twice, wide] {
                #expect(served.call(.txn, message) == nobody)
                #expect(served.call(.txn, message, metadata: [("token", "wrong")]) == .invalidToken)
            }
        }
    }

    @Test func aLongBodyIsNotParsedWithoutALogin() throws {
        try withUsers { served, root, _ in
            let body = String(repeating: "x", count: DecodingCost.maxLowBytes + 1)
            #expect(try served.http("POST", "/v3/kv/put", body: body).body.contains(nobody.message))
            let token = ["Authorization": try #require(root.first).1]
            #expect(try served.http("POST", "/v3/kv/put", token, body: body).body.contains("invalid character"))
        }
    }

    @Test func withOnlyAPluginAClientIsUnauthenticatedUntilPolicyHasLetItWrite() throws {
        let lua = """
            return {
              authn = function(cred) if cred.token:equals("good") then return { user = "ann" } end end,
              authz = function(req) for _, op in req:ops() do return op:within("public") end end,
            }
            """
        try withNode(plugin: (["authn", "authz"], lua)) { served in
            #expect(served.write("secret").code == .permissionDenied)
            #expect(served.call(.range, Encoded.range("public")) == .ok)
            #expect(served.call(.txn, wide) == .tooManyFields)
            #expect(served.call(.txn, wide, metadata: [("token", "wrong")]) == .invalidToken)
            #expect(served.write("public", String(repeating: "v", count: 100_000)) == .ok)
            #expect(served.call(.txn, wide) == RPCStatus(ApplyError.tooManyOperations))
        }
    }

    @Test func aLongClientVersionDoesNotReachTheMetricsPage() {
        var versions = ClientVersions()
        [UInt8](repeating: 0x31, count: 65).withUnsafeBytes { versions.count($0, isUnary: true) }
        #expect(versions.rows.map(\.version) == [Array("other".utf8)])
    }
}
