// Requests in JSON become the messages that a gRPC client would send, and responses become the JSON that etcd writes.

import Foundation
import MoonraftBase
import MoonraftWire
import SwiftProtobuf
import Testing

@testable import MoonraftAPI

@Suite struct GatewayJSONTests {
    private typealias Range = Etcdserverpb_RangeRequest
    private typealias Txn = Etcdserverpb_TxnRequest

    private func read<M: Message>(_ json: String, _ type: M.Type) throws -> [M] {
        try Array(json.utf8).withUnsafeBytes { body in
            var reader = JSONRequestReader(body, type)
            var messages: [M] = []
            while let message = try reader.next() { messages.append(try M(serializedBytes: message)) }
            return messages
        }
    }

    private func error(_ json: String, _ type: (some Message).Type) -> String? {
        let status = #expect(throws: RPCStatus.self) { try read(json, type) }
        #expect(status?.code == .invalidArgument)
        return status?.message
    }

    private func write(_ response: some Message, _ path: String) throws -> String {
        let route = try #require(GatewayRoute.all(of: MoonraftAPI.Method.builtIn)[path])
        let bytes: [UInt8] = try response.serializedBytes()
        return String(decoding: try bytes.withUnsafeBytes(route.json(ofResponse:)), as: UTF8.self)
    }

    @Test(arguments: [
        #"{"key":"Zm8=","rangeEnd":"ZnA=","countOnly":true}"#, #"{"key":"Zm8","range_end":"ZnA","count_only":true}"#,
        #"{"unknown":[{"a":[]},1.5e3,"\u00e4"],"key":"Zm8=","range_end":"ZnA=","count_only":true,"limit":null}"#,
        #"{"\u006bey":"Zm8=","range_end":"ZnA\u003d","count_only":true,"sort_order":"UP"}"#,
        #"{"key" : "Zm\r\n8=\n","rangeEnd":"ZnA\u003D","count_only":true}"#,
        #"{"key":"YQ==","key":"Zm8=","range_end":"ZnA=","count_only":true}"#,
    ]) func sameRequest(_ json: String) throws {
        let expected = Range.with {
            $0.key = Data("fo".utf8)
            $0.rangeEnd = Data("fp".utf8)
            $0.countOnly = true
        }
        #expect(try read(json, Range.self) == [expected])
    }

    @Test(arguments: ["+/8=", "-_8=", "-_8", #"\u002B\/8\u003d"#, #"\u002b\u002f8="#])
    func base64InEitherAlphabet(_ text: String) throws {
        #expect(try read(#"{"key":"\#(text)"}"#, Range.self).first?.key == Data([0xFB, 0xFF]))
    }

    @Test func aTextWithSpacesIsNotTakenForBase64() throws {
        #expect(error(#"{"key":"YQ==","value":"hello world"}"#, Etcdserverpb_PutRequest.self) == "a space in Base64")
        #expect(try read(#"{"key":"YQ==","a b":"c d"}"#, Range.self).count == 1)
    }

    @Test func lineBreaksAreRemovedOnlyFromBase64() throws {
        #expect(try read(#"{"name":"YW\nI="}"#, V3lockpb_LockRequest.self).first?.name == Data("ab".utf8))
        let grant = try read(
            #"{"perm":{"key":"YW\nI="},"name":"a\nb"}"#, Etcdserverpb_AuthRoleGrantPermissionRequest.self)
        #expect(grant.first?.name == "a\nb" && grant.first?.perm.key == Data("ab".utf8))
        let login = try read(#"{"name":"key","password":"\\n\n\ud83d\ude42"}"#, Etcdserverpb_AuthenticateRequest.self)
        #expect(login.first?.password == "\\n\n🙂")
    }

    @Test(
        arguments: [
            ("3", 3), ("\"3\"", 3), ("3.0", 3), ("30e-1", 3), ("0.3e1", 3), ("-1", -1),
            ("\"-9223372036854775808\"", .min), ("9223372036854775807", .max), ("1e18", 1_000_000_000_000_000_000),
        ] as [(String, Int64)]) func numbers(_ text: String, _ value: Int64) throws
    {
        #expect(try read("{\"limit\":\(text)}", Range.self).first?.limit == value)
    }

    @Test(arguments: ["1.5", "9223372036854775808", "1e19", "\"\"", "\"x\"", "true", "1e-1", "\"1 \"", "{}"])
    func noInteger(_ text: String) {
        #expect(error("{\"limit\":\(text)}", Range.self)?.hasPrefix("invalid JSON for etcdserverpb.Range") == true)
    }

    @Test func enumNumbersHave32Bits() throws {
        for number in [Int(Int32.min), Int(Int32.max)] {
            #expect(try read(#"{"sort_order":\#(number)}"#, Range.self).first?.sortOrder.rawValue == number)
        }
        let beyond = -(1 << 32) - 1
        let message = "a number is out of range"
        #expect(error(#"{"sort_order":\#(beyond)}"#, Range.self)?.hasSuffix(message) == true)
        #expect(error(#"{"compare":[{},{"target":\#(beyond)}]}"#, Txn.self)?.hasSuffix(message) == true)
        let watch = #"{"create_request":{"filters":[0,\#(beyond)]}}"#
        #expect(error(watch, Etcdserverpb_WatchRequest.self)?.hasSuffix(message) == true)
    }

    @Test func zerosStayWhereTheyMeanSomething() throws {
        let txn = try read(#"{"compare":[{"target":"CREATE","create_revision":"0"}]}"#, Txn.self)
        #expect(txn.first?.compare.first?.targetUnion == .createRevision(0))
        let watch = try read(#"{"create_request":{"filters":["NOPUT",1,0]}}"#, Etcdserverpb_WatchRequest.self)
        #expect(watch.first?.createRequest.filters == [.noput, .nodelete, .noput])
    }

    @Test func severalMessagesInABody() throws {
        let body = " {\"ID\":1}\n" + #"{"a":"}\"{[\\","ID":"2"}{}"# + "\r\n"
        #expect(try read(body, Etcdserverpb_LeaseKeepAliveRequest.self).map(\.id) == [1, 2, 0])
        #expect(try read(" \n", Etcdserverpb_LeaseKeepAliveRequest.self) == [])
    }

    @Test(arguments: [
        "hello", "[]", "null", #"{"key":"%%%"}"#, #"{"key":"-w/="}"#, #"{"key":1}"#, #"{"keys_only":"yes"}"#,
        #"{"key":"YQ==",}"#, #"{"key" "YQ=="}"#, #"{"a":tru}"#, #"{"a":01}"#, #"{"a":[1 2]}"#, #"{"a":1]"#,
    ]) func invalidRequests(_ json: String) {
        #expect(error(json, Range.self)?.hasPrefix("invalid ") == true)
    }

    @Test func everyBeginningOfARequestIsIncomplete() {
        let json = #"{"success":[{"request_put":{"key":"Zm8\u003d\n"}}]}"#
        for count in 1..<json.count { #expect(error(String(json.prefix(count)), Txn.self) == "unexpected EOF") }
    }

    @Test func nestingAndObjectsHaveLimits() throws {
        func nested(_ lists: Int) -> String {
            #"{"a":"# + String(repeating: "[", count: lists) + String(repeating: "]", count: lists) + "}"
        }
        #expect(try read(nested(99), Txn.self) == [Txn()])
        #expect(error(nested(100), Txn.self) == "exceeded max depth")
        let wide = #"{"a":["# + String(repeating: "{},", count: JSONRequestReader.maxObjects) + "0]}"
        #expect(error(wide, Txn.self) == "too many JSON objects in a request")
    }

    @Test func responsesAreThoseOfEtcd() throws {
        let record = Mvccpb_KeyValue.with {
            $0.key = Data([0xFB, 0xFF])
            $0.createRevision = 2
            $0.modRevision = 3
        }
        let range = Etcdserverpb_RangeResponse.with {
            $0.header.clusterID = .max
            $0.header.revision = 5
            $0.kvs = [record, record]
            $0.more = true
            $0.count = 9
        }
        let header = #""header":{"cluster_id":"18446744073709551615","revision":"5"}"#
        let kv = #"{"key":"+/8=","create_revision":"2","mod_revision":"3"}"#
        #expect(try write(range, "kv/range") == #"{\#(header),"kvs":[\#(kv),\#(kv)],"more":true,"count":"9"}"#)
        let watch = Etcdserverpb_WatchResponse.with {
            $0.watchID = -1
            $0.cancelReason = "a \"b\"\n"
            $0.events = [
                .with {
                    $0.type = .delete
                    $0.kv = Mvccpb_KeyValue()
                }
            ]
        }
        #expect(
            try write(watch, "watch")
                == #"{"watch_id":"-1","cancel_reason":"a \"b\"\n","events":[{"type":"DELETE","kv":{}}]}"#)
        #expect(try write(Etcdserverpb_HashResponse.with { $0.hash = 255 }, "maintenance/hash") == #"{"hash":255}"#)
        #expect(try write(Etcdserverpb_TxnResponse(), "kv/txn") == "{}")
    }
}
