// Numbers, escapes and nesting at the bounds of what JSON and protobuf allow.

import KVCodec
import Testing
import Text

@testable import ProtoJSON

@Suite struct ValueBoundTests {
    /// The message as the server would write it, or why it cannot be read.
    private func again(_ json: String, _ type: String) throws -> String {
        let type = try #require(MessageSchema.etcd[type])
        do {
            let message = try Array(json.utf8).withUnsafeBytes { body in
                var reader = MessageReader(body)
                return try reader.next(type) ?? []
            }
            let out = TextBuffer()
            try message.withUnsafeBytes { try MessageWriter().write($0, type, to: out) }
            return String(decoding: out.copy, as: UTF8.self)
        } catch let problem as JSONProblem {
            return problem.text
        }
    }

    @Test(arguments: [
        (
            "MemberRemoveRequest", "ID", "uint64", ["18446744073709551615", "1e19"],
            ["18446744073709551616", "-1", "2e19", "1e20"]
        ),
        ("HashResponse", "hash", "uint32", ["4294967295"], ["4294967296", "-1"]),
        (
            "RangeRequest", "limit", "int64", ["1E+2", "10.50e1", "0e99"],
            ["-9223372036854775809", "10.05e1", #""1e""#, #""1.0.0""#]
        ),
        ("AlarmRequest", "alarm", "enum", ["2147483647", "-2147483648"], ["2147483648", "1.5", "true"]),
    ])
    func eachKindOfNumberHasItsRange(type: String, name: String, kind: String, good: [String], bad: [String]) throws {
        for text in good { #expect(try again("{\"\(name)\":\(text)}", type).hasPrefix("{"), "\(text)") }
        for text in bad {
            #expect(
                try again("{\"\(name)\":\(text)}", type).hasSuffix("invalid value for \(kind) field \(name): \(text)"))
        }
    }

    @Test(arguments: [
        ("RangeRequest", #"{"limit":10.50e1,"revision":1002E+1}"#, #"{"limit":"105","revision":"10020"}"#),
        ("MemberRemoveRequest", #"{"ID":-0}"#, "{}"),
        ("HashResponse", #"{"hash":4294967295}"#, #"{"hash":4294967295}"#),
        ("AlarmRequest", #"{"action":2,"alarm":3}"#, #"{"action":"DEACTIVATE","alarm":3}"#),
        ("Compare", #"{"version":0,"result":"EQUAL"}"#, #"{"version":"0"}"#),
        ("Compare", #"{"value":""}"#, #"{"value":""}"#),
        ("Compare", #"{"version":null,"lease":1}"#, #"{"lease":"1"}"#),
        (
            "Member", #"{"peerURLs":["","a"],"clientURLs":["b"],"name":""}"#,
            #"{"peerURLs":["","a"],"clientURLs":["b"]}"#
        ),
        ("Member", "{\t\"isLearner\"\r:\ntrue ,\"ID\":1,\"peerURLs\":[ ]}", #"{"isLearner":true,"ID":"1"}"#),
    ])
    func valuesComeBack(type: String, json: String, expected: String) throws {
        #expect(try again(json, type) == expected)
    }

    @Test func aZeroInAListIsKept() throws {
        let type = try #require(MessageSchema.etcd["WatchCreateRequest"])
        let message = try Array(#"{"filters":["NOPUT",1,0]}"#.utf8).withUnsafeBytes { body in
            var reader = MessageReader(body)
            return try reader.next(type)
        }
        #expect(message == [40, 0, 40, 1, 40, 0])
    }

    @Test(arguments: [
        (#"\b\f\n\r\t\/\\"#, "\u{8}\u{C}\n\r\t/\\"), (#"\u00E4\ud83d\ude42"#, "ä🙂"), (#"\ud83dx"#, "\u{FFFD}x"),
        (#"\ude42\ud83d"#, "\u{FFFD}\u{FFFD}"), (#"\ud83d\u0041"#, "\u{FFFD}A"), (#"\udbff\udfff"#, "\u{10FFFF}"),
    ])
    func escapesAreThoseOfGo(text: String, meaning: String) throws {
        let bytes = try Array("\"\(text)\"".utf8).withUnsafeBytes { bytes in
            var scanner = JSONScanner(bytes)
            return try scanner.string().unescaped
        }
        #expect(bytes == Array(meaning.utf8))
    }

    @Test(arguments: [
        (#"{"a":"\x"}"#, "invalid character 'x' in string escape code"),
        (#"{"a":"\u123g"}"#, #"invalid character 'g' in \u hexadecimal character escape"#),
        (#"{"a":-x}"#, "invalid character 'x' in numeric literal"),
        (#"{"a":1.}"#, "invalid character '}' after decimal point in numeric literal"),
        (#"{"a":1e+}"#, "invalid character '}' in exponent of numeric literal"),
        (#"{"a":[1 2]}"#, "invalid character '2' after array element"),
        ("{\u{1}", #"invalid character '\x01' looking for beginning of object key string"#),
        (#"{"ä":1,"compare":1}"#, "proto: syntax error (line 1:18): unexpected token 1"),
        (
            #"{"compare":[{"version":1,"lease":1}]}"#,
            #"proto: (line 1:26): error parsing "lease", another field of its oneof is set"#
        ),
    ])
    func aMistakeSaysWhereItIs(json: String, text: String) throws {
        #expect(try again(json, "TxnRequest") == text)
    }

    @Test func nestedMessagesOfEveryLengthAroundOneByteComeBack() throws {
        for count in 120...132 {
            let json = #"{"member":{"name":"\#(String(repeating: "a", count: count))"}}"#
            #expect(try again(json, "MemberAddResponse") == json)
        }
    }

    @Test func aHundredLevelsAreAllowed() throws {
        func nested(_ lists: Int) -> String {
            #"{"a":"# + String(repeating: "[", count: lists) + String(repeating: "]", count: lists) + "}"
        }
        #expect(try again(nested(99), "TxnRequest") == "{}")
        #expect(try again(nested(100), "TxnRequest") == "exceeded max depth")
    }
}
