// Requests in JSON become the messages that a gRPC client would send, and answers become the JSON that etcd writes.

import KVCodec
import Testing
import Text

@testable import ProtoJSON

@Suite struct MessageTests {
    private func read(_ json: String, _ type: String, prefix: Int = 0) throws -> [[UInt8]] {
        let type = try #require(MessageSchema.etcd[type])
        return try Array(json.utf8).withUnsafeBytes { body in
            var reader = MessageReader(body)
            var messages: [[UInt8]] = []
            while let message = try reader.next(type, prefix: prefix) { messages.append(message) }
            return messages
        }
    }

    private func write(_ message: [UInt8], _ type: String) throws -> String {
        let type = try #require(MessageSchema.etcd[type])
        let out = TextBuffer()
        try message.withUnsafeBytes { try MessageWriter().write($0, type, to: out) }
        return String(decoding: out.copy, as: UTF8.self)
    }

    private func problem(_ json: String, _ type: String = "RangeRequest") -> String? {
        do {
            _ = try read(json, type)
            return nil
        } catch {
            return (error as? JSONProblem)?.text
        }
    }

    /// The scanner skips plain text eight bytes at a time.
    @Test(arguments: 0..<18) func quotesEscapesAndControlCharactersAreFoundAtEveryPlace(_ place: Int) throws {
        let (before, after) = (String(repeating: "a", count: place), "üaaaaaaaaaaaaaaaa")
        var expected = ByteWriter()
        expected.string(1, before + "\"" + after)
        #expect(try read(#"{"name":"\#(before)\"\#(after)"}"#, "AuthUserGetRequest") == [expected.bytes])
        #expect(problem(#"{"other":"\#(before)","another":"\#(after)"}"#) == nil)
        #expect(problem("{\"other\":\"\(before)\u{1F}\(after)\"}")?.contains("in string literal") == true)
    }

    @Test func aPut() throws {
        var expected = ByteWriter()
        expected.data(1, Array("foo".utf8))
        expected.data(2, Array("bar".utf8))
        expected.int64(3, 77)
        expected.bool(4, true)
        let json = #"{"key":"Zm9v", "value" : "YmFy","lease":"77","prev_kv":true,"ignore_value":false}"#
        #expect(try read(json, "PutRequest") == [expected.bytes])
        #expect(try read(json, "PutRequest", prefix: 5) == [[0, 0, 0, 0, 0] + expected.bytes])
    }

    @Test(arguments: [
        #"{"key":"Zm8=","rangeEnd":"ZnA=","countOnly":true}"#, #"{"key":"Zm8","range_end":"ZnA","count_only":true}"#,
        #"{"unknown":[{"a":[]},1.5e3,"\u00e4"],"key":"Zm8=","range_end":"ZnA=","count_only":true,"limit":null}"#,
        #"{"\u006bey":"Zm8=","range_end":"ZnA\u003d","count_only":true,"sort_order":"UP"}"#,
    ]) func sameRequest(_ json: String) throws {
        var expected = ByteWriter()
        expected.data(1, Array("fo".utf8))
        expected.data(2, Array("fp".utf8))
        expected.bool(9, true)
        #expect(try read(json, "RangeRequest") == [expected.bytes])
    }

    @Test(
        arguments: [
            ("3", 3), ("\"3\"", 3), ("3.0", 3), ("30e-1", 3), ("0.3e1", 3), ("-1", -1),
            ("\"-9223372036854775808\"", .min),
            ("9223372036854775807", .max), ("1e18", 1_000_000_000_000_000_000),
        ] as [(String, Int64)]) func numbers(_ text: String, _ value: Int64) throws
    {
        var expected = ByteWriter()
        expected.int64(3, value)
        #expect(try read("{\"limit\":\(text)}", "RangeRequest") == [expected.bytes])
    }

    @Test(arguments: ["1.5", "9223372036854775808", "1e19", "\"\"", "\"x\"", "true", "1e-1", "\"1 \"", "{}"])
    func noWholeNumber(_ text: String) {
        #expect(
            problem("{\"limit\":\(text)}")?.hasPrefix("proto: (line 1:10): invalid value for int64 field limit: ")
                == true)
    }

    @Test func aTransactionWithAZeroInItsComparison() throws {
        let json =
            #"{"compare":[{"key":"YQ==","target":"CREATE","create_revision":"0"}],"success":[{"request_txn":{}}]}"#
        var compare = ByteWriter()
        compare.uint64(2, 1)
        compare.data(3, Array("a".utf8))
        compare.raw([5 << 3, 0])
        var expected = ByteWriter()
        // The fields stand as in the request.
        expected.message(1, [3 << 3 | 2, 1, 0x61, 2 << 3, 1, 5 << 3, 0])
        expected.message(2, [4 << 3 | 2, 0])
        #expect(compare.count == 7)
        #expect(try read(json, "TxnRequest") == [expected.bytes])
    }

    @Test func aLongNestedMessage() throws {
        let value = [UInt8](repeating: 7, count: 100_000)
        var put = ByteWriter()
        put.data(1, [1])
        put.data(2, value)
        var operation = ByteWriter()
        operation.message(2, put.bytes)
        var expected = ByteWriter()
        expected.message(2, operation.bytes)
        let json = "{\"success\":[{\"request_put\":{\"key\":\"AQ==\",\"value\":\"\(Base64.encode(value))\"}}]}"
        #expect(try read(json, "TxnRequest") == [expected.bytes])
    }

    @Test func severalMessages() throws {
        #expect(try read(" {\"ID\":1}\n{\"ID\":\"2\"}{}\n", "LeaseKeepAliveRequest") == [[8, 1], [8, 2], []])
        #expect(try read(" \n", "LeaseKeepAliveRequest") == [])
    }

    /// The texts of etcd 3.7.1, which its clients show.
    @Test(arguments: [
        (#"{"key":"Zm9v""#, "unexpected EOF"), ("hello", "invalid character 'h' looking for beginning of value"),
        (#"{"key":"%%%"}"#, #"proto: (line 1:8): invalid value for bytes field key: "%%%""#),
        (#"{"key":"Zm9v","keys_only":"yes"}"#, #"proto: (line 1:27): invalid value for bool field keysOnly: "yes""#),
        (#"{"key":1}"#, "proto: (line 1:8): invalid value for bytes field key: 1"),
        (#"{"key":"-w/="}"#, #"proto: (line 1:8): invalid value for bytes field key: "-w/=""#),
        (#"{"key":1,}"#, "invalid character '}' looking for beginning of object key string"),
        ("{\n \"key\":1}", "proto: (line 2:8): invalid value for bytes field key: 1"),
        (#"{"key" "a"}"#, "invalid character '\"' after object key"),
        ("{\"a\":\"\n\"}", #"invalid character '\n' in string literal"#),
        (#"{"key":"Zg==","key":"Zg=="}"#, #"proto: (line 1:15): duplicate field "key""#),
        ("[]", "proto: syntax error (line 1:1): unexpected token ["),
        (#"{"a":tru}"#, "invalid character '}' in literal true (expecting 'e')"),
        (#"{"a":01}"#, "invalid character '1' after object key:value pair"),
    ]) func mistakes(_ json: String, _ text: String) {
        #expect(problem(json) == text)
    }

    @Test func nestingHasALimit() {
        #expect(problem("{\"a\":" + String(repeating: "[", count: 100_000)) == "exceeded max depth")
        let open = String(repeating: #"{"success":[{"request_txn":"#, count: 1000)
        #expect(problem(open, "TxnRequest") == "exceeded max depth")
    }

    @Test func anAnswerToARange() throws {
        var record = ByteWriter()
        record.data(1, Array("a".utf8))
        record.int64(2, 2)
        record.int64(3, 3)
        record.int64(4, 1)
        var reply = ByteWriter()
        reply.nested(1) {
            $0.uint64(1, .max)
            $0.int64(3, 5)
        }
        reply.message(2, record.bytes)
        reply.message(2, record.bytes)
        reply.bool(3, true)
        reply.int64(4, 9)
        let kv = #"{"key":"YQ==","create_revision":"2","mod_revision":"3","version":"1"}"#
        #expect(
            try write(reply.bytes, "RangeResponse")
                == #"{"header":{"cluster_id":"18446744073709551615","revision":"5"},"kvs":[\#(kv),\#(kv)],"more":true,"count":"9"}"#
        )
    }

    @Test func otherAnswers() throws {
        var event = ByteWriter()
        event.uint64(1, 1)
        event.message(2, [])
        var watch = ByteWriter()
        watch.int64(2, -1)
        watch.string(6, "a \"b\"\n")
        watch.message(11, event.bytes)
        #expect(
            try write(watch.bytes, "WatchResponse")
                == #"{"watch_id":"-1","cancel_reason":"a \"b\"\n","events":[{"type":"DELETE","kv":{}}]}"#)
        #expect(try write([2 << 3, 0xFF, 1], "HashResponse") == #"{"hash":255}"#)
        #expect(try write([], "TxnResponse") == "{}")
    }

    /// Each length has its own padding.
    @Test func base64MayHaveLineBreaks() throws {
        #expect(try read(#"{"key":"YW\r\nI=\n"}"#, "UnlockRequest") == read(#"{"key":"YWI="}"#, "UnlockRequest"))
    }

    @Test func bytesComeBackFromBase64() throws {
        for count in 0..<20 {
            let bytes = (0..<count).map { UInt8(truncatingIfNeeded: $0 &* 89 &+ 251) }
            let out = TextBuffer()
            bytes.withUnsafeBytes { out.add(base64: $0) }
            #expect(String(decoding: out.copy, as: UTF8.self) == "\"\(Base64.encode(bytes))\"")
            var request = ByteWriter()
            request.data(1, bytes)
            #expect(try read("{\"key\":\"\(Base64.encode(bytes))\"}", "UnlockRequest") == [request.bytes])
            #expect(try read("{\"key\":\"\(Base64URL.encode(bytes))\"}", "UnlockRequest") == [request.bytes])
        }
    }
}
