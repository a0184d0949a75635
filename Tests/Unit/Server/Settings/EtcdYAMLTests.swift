// etcd's configuration file may use all of YAML 1.1, within limits on size, nesting and aliases.

import Testing

@testable import MoonraftSettings

@Suite struct EtcdYAMLTests {
    private func flags(_ text: String) throws -> [String] {
        try EtcdConfigurationFile.parse(text: text, file: "e").map { "\($0.flag)=\($0.text)" }
    }

    private func problem(_ text: String, _ limits: YAMLLimits = YAMLLimits()) -> String? {
        do {
            _ = try YAMLDocument.parse(text: text, file: "e", limits: limits)
            return nil
        } catch {
            return error.description
        }
    }

    @Test(
        arguments: [
            ("", []), ("# nothing", []), ("---\n", []), ("{}", []),
            ("peer-transport-security: {}\ncors: {}", ["cors="]),
            ("{\n\t\"name\":\"a\",\n\t\"log-outputs\": [\"x\", \"y\"]\n}", ["name=a", "log-outputs=x,y"]),
            ("\u{FEFF}name: a\ndata-dir: b", ["name=a", "data-dir=b"]),
            ("%YAML 1.1\n---\nName: !!str a\n---\nname: b", ["name=a"]),
            ("name: >-\n  a\n  b\ndata-dir: |-\n  c", ["name=a b", "data-dir=c"]),
            (#"name: "a \"b\" # \u00e9""#, ["name=a \"b\" # é"]),
            ("name: 'it''s'\ndata-dir: 'null'\nwal-dir: NULL", ["name=it's", "data-dir=null", "wal-dir="]),
            (
                "pre-vote: no\nenable-pprof: Y\nname: no\nproxy: off",
                ["pre-vote=false", "enable-pprof=true", "name=no", "proxy=off"]
            ),
            ("quota-backend-bytes: 4.294967296e+09\nname: 1e3", ["quota-backend-bytes=4294967296", "name=1e3"]),
            ("max-txn-ops: 0x10\nsnapshot-count: 10_000", ["max-txn-ops=16", "snapshot-count=10000"]),
            ("max-txn-ops: 010\nsnapshot-count: -0b11", ["max-txn-ops=8", "snapshot-count=-3"]),
            ("max-txn-ops: 0\nsnapshot-count: '0x10'", ["max-txn-ops=0", "snapshot-count=0x10"]),
            ("max-txn-ops: 1.5\nsnapshot-count: 1:30", ["max-txn-ops=1.5", "snapshot-count=1:30"]),
        ] as [(String, [String])])
    func formsThatEtcdAccepts(text: String, expected: [String]) throws {
        #expect(try flags(text) == expected)
    }

    @Test func aliasesAndMergeKeysAreResolved() throws {
        let text = """
            name: &name n1
            data-dir: *name
            client-transport-security: &tls {cert-file: c, key-file: k}
            peer-transport-security:
              key-file: own
              <<: [{cert-file: first}, *tls]
            """
        #expect(
            try flags(text) == [
                "name=n1", "data-dir=n1", "cert-file=c", "key-file=k", "peer-cert-file=first", "peer-key-file=own",
            ])
    }

    @Test func theLastOfRepeatedKeysCounts() throws {
        #expect(try flags("name: a\r\ndata-dir: d\r\nname: b\r\n'name': c") == ["data-dir=d", "name=c"])
        #expect(try flags(#"{"data-dir": "é", "name": "a", "name": "b"}"#) == ["data-dir=é", "name=b"])
        #expect(try flags("socket-options:\n  reuse-port: no\n  reuse-port: yes") == ["socket-reuse-port=true"])
        #expect(try flags(String(repeating: "name: a\n", count: 100) + "name: b") == ["name=b"])
    }

    @Test func aValueCannotContainItself() {
        #expect(problem("a: &x [*x]") == "e:1:8: invalid YAML: found undefined alias")
    }

    @Test func limitsNameTheirPlace() {
        #expect(problem("a: 1", YAMLLimits(bytes: 4)) == nil)
        #expect(problem("a: 12", YAMLLimits(bytes: 4)) == "e:1:1: the file is larger than 4B")
        #expect(problem("a: [b]", YAMLLimits(depth: 2)) == nil)
        #expect(problem("a:\n- [b]", YAMLLimits(depth: 2)) == "e:2:3: values are nested more than 2 levels deep")
        let aliases = "a: &x [one, two]\nb: *x\nc: *x"
        #expect(problem(aliases, YAMLLimits(aliases: 2, expandedSize: 34)) == nil)
        #expect(problem(aliases, YAMLLimits(aliases: 1)) == "e:3:4: the file has more than 1 aliases")
        #expect(problem(aliases, YAMLLimits(expandedSize: 33)) == "e:3:4: the file expands to more than 33B")
    }

    @Test func keysAreNamesAndTagsAreStandard() {
        #expect(problem("a: b\n[c]: d") == "e:2:1: expected a name as the key")
        #expect(problem("%TAG ! tag:example.com,2000:\n---\na: b") == "e:1:1: %TAG directives are not supported")
    }
}
