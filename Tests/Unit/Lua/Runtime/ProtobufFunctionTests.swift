// Property: scripts read protobuf as generated code does, and Kubernetes objects as the API server stores them.
// Method: messages written by hand, and an object from a real API server.

import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime

@Suite struct ProtobufFunctionTests {
    private let fixture: PluginFixture

    init() throws { fixture = try PluginFixture() }

    @Test func eachTypeHasItsValue() throws {
        try fixture.check(
            #"""
            local ones, fixed32, fixed64 = '\8' .. ('\xff'):rep(9) .. '\1', '\13', '\9'
            for _, case in ipairs {
              { '\8\x96\1', 'int32', 150 }, { ones, 'int32', -1 }, { ones, 'int64', -1 }, { ones, 'enum', -1 },
              { ones, 'uint32', 0xffffffff }, { ones, 'uint64', -1 }, { ones, 'sint32', -0x80000000 },
              { ones, 'sint64', math.mininteger }, { '\8\4', 'sint64', 2 }, { '\8\0', 'bool', false },
              { '\8\2', 'bool', true }, { fixed32 .. '\xfe\xff\xff\xff', 'fixed32', 0xfffffffe },
              { fixed32 .. '\xfe\xff\xff\xff', 'sfixed32', -2 }, { fixed32 .. ('<f'):pack(1.5), 'float', 1.5 },
              { fixed64 .. ('<i8'):pack(1 << 40), 'fixed64', 1 << 40 }, { fixed64 .. ('<i8'):pack(-2), 'sfixed64', -2 },
              { fixed64 .. ('<d'):pack(0.1), 'double', 0.1 }, { '\10\2hi', 'string', 'hi' }, { '\10\0', 'bytes', '' },
            } do
              eq(protobuf.get(case[1], 1, case[2]), case[3])
            end
            eq(json.encode{ protobuf.get('\8\1', 2, 'int32') }, '{}')
            local fields = protobuf.decode('\8\1\18\2hi\8\2\29\1\0\0\0')
            eq(json.encode(fields), '[[1,2],["hi"],[1]]')
            """#)
    }

    @Test func theLastValueWinsMessagesMergeAndListsMayBePacked() throws {
        try fixture.check(
            #"""
            local twice = '\10\4\8\1\16\7' .. '\10\2\8\2'
            eq(protobuf.get(twice, { 1, 1 }, 'int32'), 2) eq(protobuf.get(twice, { 1, 2 }, 'int32'), 7)
            eq(protobuf.get(twice, 1, 'message'), '\8\1\16\7\8\2') eq(protobuf.get(twice, 1, 'bytes'), '\8\2')
            eq(json.encode(protobuf.list(twice, { 1, 1 }, 'int32')), '[1,2]')
            eq(#protobuf.list(twice, 1, 'message'), 2) eq(json.encode(protobuf.list(twice, 2, 'int32')), '[]')
            eq(json.encode(protobuf.list('\8\1\10\3\2\x96\1\8\3', 1, 'int32')), '[1,2,150,3]')
            eq(json.encode(protobuf.list('\10\8' .. ('<ff'):pack(0.5, 1.5), 1, 'float')), '[0.5,1.5]')
            """#)
    }

    @Test func malformedBytesGetAMessage() throws {
        try fixture.check(
            #"""
            local function problem(value, why) eq(value, nil) return why end
            for bytes, why in pairs {
              ['\8'] = 'the message ends inside a field', ['\10\3ab'] = 'the message ends inside a field',
              ['\13abc'] = 'the message ends inside a field', ['\0\0'] = 'a field has an invalid number',
              ['\8' .. ('\xff'):rep(9) .. '\2'] = 'a varint has more than 64 bits',
              ['\11\12'] = 'a field is a group or has an unknown wire type',
            } do
              eq(problem(protobuf.decode(bytes)), why) eq(problem(protobuf.get('\16\1' .. bytes, 2, 'int32')), why)
            end
            eq(problem(protobuf.get('\10\1\1', 1, 'int32')), 'the field has another type')
            eq(problem(protobuf.get('\8\1', { 1, 1 }, 'int32')), 'a field of the path is not a message')
            eq(problem(protobuf.list('\10\3abc', 1, 'float')), 'the message ends inside a field')
            for _, path in ipairs { 0, 1 << 29, '1', {}, { 1, 'a' } } do fails('a path is', protobuf.get, '', path, 'bool') end
            fails('at most 32', protobuf.get, '', { ('\1'):rep(33):byte(1, -1) }, 'bool')
            fails('not a type', protobuf.get, '', 1, 'int')
            """#)
    }

    /// kube-apiserver 1.34 stored this ConfigMap.
    @Test func aBuiltInObjectHasItsTypeAndMetadata() throws {
        try fixture.check(
            #"""
            local value = base64.decode((([[
              azhzAAoPCgJ2MRIJQ29uZmlnTWFwEq8CCqQCCgN3ZWISABoHZGVmYXVsdCIAKiRjNmEzYTE1Ni1kNTJmLTRjMTgtODRkZS1kNGUy
              YzJmODU2ODkyADgAQggInKjE2QYQAFoKCgNhcHASA3dlYloMCgR0ZWFtEgRzaG9wYg4KBG5vdGUSBsOpICJ4IooBsAEKDVB5dGhv
              bi11cmxsaWISBlVwZGF0ZRoCdjEiCAicqMTZBhAAMghGaWVsZHNWMTp9Cnt7ImY6ZGF0YSI6eyIuIjp7fSwiZjphIjp7fX0sImY6
              bWV0YWRhdGEiOnsiZjphbm5vdGF0aW9ucyI6eyIuIjp7fSwiZjpub3RlIjp7fX0sImY6bGFiZWxzIjp7Ii4iOnt9LCJmOmFwcCI6
              e30sImY6dGVhbSI6e319fX1CABIGCgFhEgFiGgAiAA==
            ]]):gsub('%s', '')))
            eq(json.encode(kubernetes.object(value)),
              '{"annotations":{"note":"é \\"x\\""},"api_version":"v1","encoding":"protobuf","kind":"ConfigMap",' ..
              '"labels":{"app":"web","team":"shop"},"name":"web","namespace":"default",' ..
              '"uid":"c6a3a156-d52f-4c18-84de-d4e2c2f85689"}')
            eq(protobuf.get(value:sub(5), { 2, 2, 2 }, 'string'), 'b')
            eq(select(2, kubernetes.object(value:sub(1, 100))), 'not a Kubernetes object: the message ends inside a field')
            """#)
    }

    @Test func aCustomResourceMayBeDeeperThanJSONDecodeAllows() throws {
        try fixture.check(
            #"""
            local spec = ('{"kind":'):rep(40) .. [["}\"]] .. '"' .. ('}'):rep(40)
            local value = '{"apiVersion":"example.com/v1", "spec":' .. spec .. ', "kind" : "Widget", "metadata":' ..
              '{"name":"w","namespace":"","annotations":null,"labels":{"a":"b"},"ownerReferences":[{"name":"x"}]}}\n'
            eq(json.encode(kubernetes.object(value)),
              '{"annotations":{},"api_version":"example.com/v1","encoding":"json","kind":"Widget",' ..
              '"labels":{"a":"b"},"name":"w"}')
            """#)
    }

    @Test func otherValuesGetAReason() throws {
        try fixture.check(
            #"""
            for value, why in pairs {
              ['k8s:enc:aescbc:v1:key1:x'] = 'is encrypted', ['\xd9\xd9\xf7\xa0'] = 'is CBOR',
              [''] = 'not a Kubernetes object', ['k8s\0'] = 'no apiVersion', ['{"apiVersion":"v1"}'] = 'no kind',
              ['{"kind":"a"'] = 'malformed', ['{} x'] = 'malformed', ['{"kind":"a","kind":"b"}'] = 'repeats a key',
              ['{"kind":1}'] = 'wrong type', ['{"metadata":{"labels":{"a":1}}}'] = 'wrong type',
              ['k8s\0\8\1'] = 'wrong type',
            } do
              fails(why, assert, kubernetes.object(value))
            end
            """#)
    }

    @Test(arguments: [
        "protobuf.decode(fields)", "protobuf.get(fields, 1, 'bool')", "protobuf.list(packed, 1, 'bool')",
        "kubernetes.object('k8s\\0' .. fields)", "kubernetes.object(text)",
    ])
    func workIsCharged(_ call: String) throws {
        let head = """
            local fields, packed = ('\\40\\1'):rep(2048), '\\10\\x80\\x10' .. ('\\1'):rep(2048)
            local text = '{"spec":"' .. ('a'):rep(64000) .. '"}'
            """
        #expect(try fixture.stop(call, head: head, budget: "instructions = 10000") == "ok")
        #expect(try fixture.stop(call, head: head, budget: "instructions = 1500") == "instructions")
    }
}
