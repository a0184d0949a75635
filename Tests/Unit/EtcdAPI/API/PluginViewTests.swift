// Requests as plugins see them (docs/plugins/hooks.md#requests), and the messages that their changes lead to.

import Foundation
import MoonraftWire
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftStateMachine

@Suite struct PluginViewTests {
    private func seen(_ method: MoonraftAPI.Method, _ message: [UInt8]) throws -> PluginRequest {
        let kind = try #require(method.pluginKind)
        return try message.withUnsafeBytes { try RequestOps.request(method, kind, $0) }
    }

    private func op(
        _ kind: PluginOp.Kind, _ key: String, to end: String = "", _ fields: (inout PluginOp) -> Void = { _ in }
    ) -> PluginOp {
        var op = PluginOp(kind: kind, key: Array(key.utf8), rangeEnd: Array(end.utf8))
        fields(&op)
        return op
    }

    @Test func everyCallHasItsOwnNameOrIsNotSeen() {
        let others: [MoonraftAPI.Method: String] = [
            .rangeStream: "range", .call: "call",
        ]
        for method in MoonraftAPI.Method.builtIn {
            let isSeen = method.service.hasPrefix("etcdserverpb.") && method != .downgrade
            let name = method.pluginKind.map { "\($0.name)".filter { $0 != "_" } }
            #expect(name == others[method] ?? (isSeen ? method.name.lowercased() : nil), "\(method)")
        }
    }

    @Test func eachOptionOfARequestHasItsField() throws {
        let ranges: [([UInt8], (inout PluginOp) -> Void)] = [
            (
                Encoded.range("a", to: "b") {
                    $0.limit = 3
                    $0.revision = 4
                },
                {
                    $0.limit = 3
                    $0.revision = 4
                }
            ),
            (Encoded.range("a", to: "b") { $0.keysOnly = true }, { $0.keysOnly = true }),
            (Encoded.range("a", to: "b") { $0.countOnly = true }, { $0.countOnly = true }),
            (Encoded.range("a", to: "b") { $0.serializable = true }, { $0.serializable = true }),
        ]
        for (message, fields) in ranges {
            for method in [MoonraftAPI.Method.range, .rangeStream] {
                #expect(try seen(method, message).ops == [op(.range, "a", to: "b", fields)])
            }
        }
        let puts: [(Etcdserverpb_PutRequest, (inout PluginOp) -> Void)] = [
            (
                .with {
                    $0.value = Data([1])
                    $0.lease = 7
                },
                {
                    $0.value = [1]
                    $0.lease = 7
                }
            ),
            (.with { $0.prevKv = true }, { $0.previousKV = true }),
            (.with { $0.ignoreValue = true }, { $0.ignoreValue = true }),
            (.with { $0.ignoreLease = true }, { $0.ignoreLease = true }),
        ]
        for (put, fields) in puts {
            #expect(try seen(.put, Encoded.name("k") + put.encoded).ops == [op(.put, "k", fields)])
        }
        let watch = Etcdserverpb_WatchCreateRequest.with {
            $0.rangeEnd = Data("z".utf8)
            $0.startRevision = 5
            $0.prevKv = true
        }
        let watched = op(.watch, "\0", to: "z") {
            $0.revision = 5
            $0.previousKV = true
        }
        #expect(try seen(.watch, watch.encoded).ops == [watched])
    }

    @Test func callsWithoutKeysShowWhatTheyAreAbout() throws {
        let urls = ["http://a:1", "http://b:1"]
        var names: [(MoonraftAPI.Method, [UInt8], String)] = [
            (.memberAdd, Etcdserverpb_MemberAddRequest.with { $0.peerUrls = urls }.encoded, "http://a:1,http://b:1"),
            (
                .memberUpdate,
                Etcdserverpb_MemberUpdateRequest.with {
                    $0.id = 1
                    $0.peerUrls = urls
                }.encoded,
                "http://a:1,http://b:1"
            ),
            (.userGrantRole, Encoded.names("ann", "dev"), "ann dev"),
            (.userRevokeRole, Encoded.names("ann", "dev"), "ann dev"),
            (.roleGrantPermission, Encoded.permission("reader", .read, "a/", to: "a0"), "reader read a/ a0"),
            (.roleRevokePermission, Encoded.names("reader", "a/") + [0x1A, 1, 0x62], "reader a/ b"),
            (.userDelete, Encoded.name("decoy") + Encoded.name("ann"), "ann"), (.status, [], ""),
        ]
        for method in [MoonraftAPI.Method.memberRemove, .memberPromote, .moveLeader] {
            names.append((method, Encoded.id(-2), "fffffffffffffffe"))
        }
        let named: [MoonraftAPI.Method] = [
            .authenticate, .userAdd, .userGet, .userDelete, .userChangePassword, .roleAdd, .roleGet, .roleDelete,
        ]
        for method in named { names.append((method, Encoded.names("ann", "password"), "ann")) }
        for (method, message, name) in names { #expect(try seen(method, message).name == name, "\(method)") }
        let grant = try seen(
            .leaseGrant,
            Etcdserverpb_LeaseGrantRequest.with {
                $0.id = 7
                $0.ttl = 60
            }.encoded)
        #expect(grant.lease == 7 && grant.ttl == 60)
        for method in [MoonraftAPI.Method.leaseRevoke, .leaseKeepAlive, .leaseTimeToLive] {
            #expect(try seen(method, Encoded.id(7)).lease == 7)
        }
        #expect(try seen(.compact, Encoded.compaction(9)).revision == 9)
    }

    private var transaction: Etcdserverpb_TxnRequest {
        var inner = Etcdserverpb_TxnRequest()
        inner.compare = [
            .with {
                $0.key = Data("f".utf8)
                $0.target = .value
                $0.value = Data([1])
            }
        ]
        inner.success = [.with { $0.requestPut.key = Data("g".utf8) }]
        var txn = Etcdserverpb_TxnRequest()
        txn.compare = [
            .with {
                $0.key = Data("a".utf8)
                $0.rangeEnd = Data("z".utf8)
            },
            .with {
                $0.key = Data("b".utf8)
                $0.target = .mod
                $0.result = .greater
                $0.modRevision = 6
            },
        ]
        txn.success = [
            .with { $0.requestRange.key = Data("c".utf8) },
            .with {
                $0.requestDeleteRange.key = Data("d".utf8)
                $0.requestDeleteRange.prevKv = true
            },
        ]
        txn.failure = [.with { $0.requestPut.key = Data("e".utf8) }, .with { $0.requestTxn = inner }]
        return txn
    }

    @Test func aTransactionIsAFlatListWithPaths() throws {
        let expected = [
            op(.compare, "a", to: "z") { $0.path = "compare.0" },
            op(.compare, "b") {
                $0.path = "compare.1"
                $0.target = .mod
                $0.result = .greater
                $0.number = 6
            },
            op(.range, "c") { $0.path = "success.0" },
            op(.deleteRange, "d") {
                $0.path = "success.1"
                $0.previousKV = true
            },
            op(.put, "e") { $0.path = "failure.0" },
            op(.compare, "f") {
                $0.path = "failure.1.compare.0"
                $0.target = .value
                $0.value = [1]
            },
            op(.put, "g") { $0.path = "failure.1.success.0" },
        ]
        #expect(try seen(.txn, transaction.encoded).ops == expected)
    }

    @Test func changesOfATransactionReturnToTheirPlaces() throws {
        var request = try seen(.txn, transaction.encoded)
        for index in request.ops.indices where request.ops[index].kind != .compare { request.ops[index].key += [0x21] }
        var expected = transaction
        expected.success[0].requestRange.key = Data("c!".utf8)
        expected.success[1].requestDeleteRange.key = Data("d!".utf8)
        expected.failure[0].requestPut.key = Data("e!".utf8)
        expected.failure[1].requestTxn.success[0].requestPut.key = Data("g!".utf8)
        let changed = try RequestOps.message(.txn, request, original: transaction.encoded)
        #expect(try Etcdserverpb_TxnRequest(serializedBytes: changed) == expected)
    }

    @Test func aChangedRequestKeepsWhatPluginsCannotChange() throws {
        func changed(_ method: MoonraftAPI.Method, _ message: [UInt8], _ change: (inout PluginOp) -> Void) throws
            -> [UInt8]
        {
            var request = try seen(method, message)
            for index in request.ops.indices { change(&request.ops[index]) }
            return try RequestOps.message(method, request, original: message)
        }
        for flag in 0..<3 {
            var range = Etcdserverpb_RangeRequest()
            range.key = Data([1])
            range.limit = 3
            range.revision = 4
            range.sortOrder = .ascend
            range.sortTarget = .mod
            range.serializable = flag == 0
            range.keysOnly = flag == 1
            range.countOnly = flag == 2
            range.minModRevision = 5
            range.maxModRevision = 6
            range.minCreateRevision = 7
            range.maxCreateRevision = 8
            let narrowed = try changed(.rangeStream, range.encoded) {
                $0.key = [2]
                $0.rangeEnd = [3]
                $0.limit = 9
            }
            range.key = Data([2])
            range.rangeEnd = Data([3])
            range.limit = 9
            #expect(try Etcdserverpb_RangeRequest(serializedBytes: narrowed) == range)
            var put = Etcdserverpb_PutRequest()
            put.key = Data([1])
            put.prevKv = flag == 0
            put.ignoreValue = flag == 1
            put.ignoreLease = flag == 2
            let moved = try changed(.put, put.encoded) {
                $0.key = [2]
                $0.value = [3]
                $0.lease = 9
            }
            put.key = Data([2])
            put.value = Data([3])
            put.lease = 9
            #expect(try Etcdserverpb_PutRequest(serializedBytes: moved) == put)
        }
        let widened = try changed(.deleteRange, Encoded.range("a")) { $0.rangeEnd = Array("b".utf8) }
        #expect(widened == Encoded.range("a", to: "b"))
    }

    @Test func theLeasesOfARequestAreLookedUpOnceEach() throws {
        let ops = [Int64(7), 0, 8, 7].map { lease in op(.put, "k") { $0.lease = lease } }
        #expect(RequestLeases.ids(in: PluginRequest(rpc: .txn, ops: ops)) == [7, 8])
        #expect(RequestLeases.ids(in: try seen(.leaseKeepAlive, Encoded.id(5))) == [5])
        #expect(RequestLeases.ids(in: try seen(.leaseRevoke, [])) == [0])
    }

    /// The lease could be granted, with keys that no plugin has seen, before the request is applied.
    @Test func aLeaseThatPluginsDidNotFindCannotBeUsed() throws {
        var response = RequestLeases(.put, .keys(atMost: PluginRequest.maxLeaseKeys))
        for (id, keys) in [(Int64(1), [[UInt8(1)]]), (2, [[2], [3]])] {
            let list = LeaseKeys.List(count: keys.count, keys: keys)
            response.add(id, LeaseKeys(attached: list, guarded: list, revision: 1))
        }
        response.add(3, nil)
        var guarded = PluginRequest(rpc: .put)
        response.attachGuardedKeys(to: &guarded)
        #expect(guarded.leaseKeys == 3 && guarded.ops.map(\.key) == [[1], [2], [3]] && response.rejection == nil)
        for (lease, used) in [(Int64(2), Int64(2)), (3, Command.neverGrantedLease)] {
            let message = Encoded.put("k", lease: lease)
            let request = try seen(.put, message)
            let sealed = try message.withUnsafeBytes { try response.replacingUnknownLeases(request, $0) }
            #expect(sealed == Encoded.put("k", lease: used))
        }
        var revocation = RequestLeases(.leaseRevoke, .keys(atMost: PluginRequest.maxLeaseKeys))
        revocation.add(3, nil)
        var request = try seen(.leaseRevoke, Encoded.id(3))
        revocation.attachGuardedKeys(to: &request)
        #expect(request.leaseKeys == nil && revocation.rejection?.code == .notFound)
    }
}
