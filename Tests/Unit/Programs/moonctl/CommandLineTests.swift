import FoundationEssentials
import MoonraftGoText
import MoonraftWire
import Testing

@testable import MoonraftCommandFixture
@testable import MoonraftCommandKit
@testable import moonctl

// A command line means the same as for etcdctl: flags are accepted in any position, and requests contain what the
// flags say. Each case parses a line and checks the result.
struct CommandLineTests {
    private func get(_ line: String) throws -> GetCommand { try parse(line, as: GetCommand.self) }

    @Test func flagsStandAnywhere() throws {
        for line in [
            "-w json get a b --limit 5 --prefix", "get --limit=5 -wjson a --prefix=true b",
            "get a --prefix b -w=json --limit 0x5", "ge --limit=3 a --limit=5 -w json --prefix b",
        ] {
            let get = try get(line)
            #expect(get.key.text == "a" && get.rangeEnd?.text == "b")
            #expect(get.limit == 5 && get.prefix && get.global.writeOut == "json")
        }
        let put = try parse("put --endpoints a:1,b:2 --endpoints c:3 -- -k --prev-kv", as: PutCommand.self)
        #expect(put.key.text == "-k" && put.value?.text == "--prev-kv" && !put.prevKv)
        #expect(put.global.endpoints == ["a:1", "b:2", "c:3"])
        #expect(try parse("endpoint --cluster=true health", as: EndpointCommands.Health.self).scope.cluster)
        #expect(try parse("txn -iwjson", as: TxnCommand.self).global.writeOut == "json")
        #expect(try get("get -").key.bytes == [0x2D])
    }

    @Test func theLastValueOfABooleanFlagCounts() throws {
        #expect(try !get("get a --prefix --prefix=false").prefix)
        #expect(try get("get a --prefix=false --prefix").prefix)
        #expect(try get("--hex=false get a --hex").global.hex == true)
        #expect(try get("--hex get a --hex=false").global.hex == false)
        #expect(try get("get a").global.hex == nil)
    }

    @Test(arguments: ["-1", "--", "---", "--prefix", "-h", "", "get", "a=b", "\u{301}a"])
    func anyWordCanBeAValueOrAKey(word: String) throws {
        for flag in ["--password \(GoText.quote(word))", GoText.quote("--password=" + word)] {
            let get = try get("\(flag) get -- \(GoText.quote(word))")
            #expect(get.global.password == word && get.key.text == word)
        }
    }

    @Test func keysAndValuesAreBytes() throws {
        let put = try parse(#"put "\xff\x00a" "\U0010fffdé""#, as: PutCommand.self)
        #expect(put.key.bytes == [0xFF, 0, 0x61] && put.value?.bytes == Array("\u{10FFFD}é".utf8))
        let watch = try parse(#"watch "\x80" -- echo "-\xfe" --"#, as: WatchCommand.self)
        #expect(watch.key?.bytes == [0x80] && watch.rangeEnd == nil)
        #expect(watch.program.map(\.bytes) == [Array("echo".utf8), [0x2D, 0xFE], [0x2D, 0x2D]])
    }

    @Test(arguments: [
        "get a b c", "put a b c", "lease list a", "member list a", "endpoint health a", "defrag a", "version a",
    ])
    func extraArgumentsAreIgnoredWhereEtcdctlIgnoresThem(line: String) throws {
        #expect(try parse(line) is any ClientCommand)
    }

    @Test func everyGlobalFlagHasAVariable() {
        let flags = Set(CommandSignature.group.flags.values.map(\.name))
            .filter { !$0.hasPrefix("--no-") && !CommandSignature.isHelp($0) }
        #expect(flags == Set(GlobalFlags.fields.map { "--" + $0.name }))
    }

    @Test func errorsAreNamed() {
        for (line, message) in [
            ("get a --xyzzy", "Unknown option '--xyzzy'"), ("get a -z", "Unknown option '-z'"),
            ("get --xyzzy", "Unknown option '--xyzzy'"), ("put a -3h", "Unknown option '-3'"),
            ("get a --limit", "Missing value for '--limit <limit>'"),
            ("get a -w", "Missing value for '--write-out <write-out>'"), ("get ---x", "Invalid option: ---x"),
            ("get a --=x", "Invalid option: --"), ("nope", #"unknown command "nope" for "moonctl""#),
            ("lease nope", #"unknown command "nope" for "moonctl lease""#),
            ("p a", #"unknown command "p" for "moonctl""#),
            (
                "get a --limit x",
                #"The value 'x' is invalid for '--limit <limit>': strconv.ParseInt: parsing "x": invalid syntax"#
            ),
            ("--hex=2 get a", "The value of '--hex' must be true or false"),
            (
                "--dial-timeout 5 get a",
                #"The value '5' is invalid for '--dial-timeout <dial-timeout>': time: missing unit in duration "5""#
            ),
        ] {
            #expect(parseError(line)?.message == message)
            #expect(parseError(line)?.code == .error)
        }
    }

    @Test func spans() throws {
        func span(_ words: [String], prefix: Bool = false, fromKey: Bool = false) throws -> [[UInt8]] {
            let span = try KeySpan(words.map { Array($0.utf8) }, prefix: prefix, fromKey: fromKey)
            return [Array(span.key), Array(span.end)]
        }
        #expect(try span(["a"]) == [[0x61], []])
        #expect(try span(["a", "c"]) == [[0x61], [0x63]])
        #expect(try span(["az"], prefix: true) == [[0x61, 0x7A], [0x61, 0x7B]])
        #expect(try span([""], prefix: true) == [[0], [0]])
        #expect(try span(["k"], fromKey: true) == [[0x6B], [0]])
        #expect(Array(KeySpan.prefixEnd(Data([0x61, 0xFF, 0xFF]))) == [0x62])
        #expect(Array(KeySpan.prefixEnd(Data([0xFF]))) == [0])
        #expect(throws: CommandError.self) { try span(["a", "b"], prefix: true) }
        #expect(throws: CommandError.self) { try span(["a"], prefix: true, fromKey: true) }
    }

    @Test func compares() throws {
        func compare(_ line: String) throws(CommandError) -> Etcdserverpb_Compare {
            try TxnText.compare(Array(line.utf8))
        }
        let value = try compare(#"value("k\n") != "v\x00""#)
        #expect(value.key == Data("k\n".utf8) && value.value == Data([0x76, 0]))
        #expect(value.target == .value && value.result == .notEqual)
        let mod = try compare(#"m( "k") > "12""#)
        #expect(mod.target == .mod && mod.modRevision == 12 && mod.result == .greater)
        #expect(try compare(#"ver("k") = "0""#).target == .version)
        #expect(try compare(#"create("k") < "9""#).createRevision == 9)
        #expect(try compare(#"lease("k") = "58eea20537debf4a""#).lease == 0x58ee_a205_37de_bf4a)
        for line in [
            "", "mod", "mod(k) = \"1\"", #"mod("k" ) = "1""#, #"mod("k") "1""#, #"mod("k") = x"#,
            #"mod("k") = "x""#, #"size("k") = "1""#, #"mod("k") == "1""#, #"mod("k") = "0x1""#,
        ] {
            #expect(throws: CommandError.self) { try compare(line) }
        }
    }

    @Test func operations() throws {
        let put = try TxnCommand.operation(Array(#"put "a b" 'c d' --lease=1f --prev-kv"#.utf8)).requestPut
        #expect(put.key == Data("a b".utf8) && put.value == Data("c d".utf8))
        #expect(put.lease == 31 && put.prevKv)
        let get = try TxnCommand.operation(
            Array("get k --prefix --order DESCEND --sort-by modify --keys-only --rev 4".utf8)
        ).requestRange
        #expect(get.rangeEnd == Data("l".utf8) && get.sortOrder == .descend && get.sortTarget == .mod)
        #expect(get.keysOnly && get.revision == 4)
        #expect(try TxnCommand.operation(Array("del k --from-key".utf8)).requestDeleteRange.rangeEnd == Data([0]))
        for (line, code) in [
            ("put k", ExitStatus.badArguments), ("get", .invalidInput), ("watch k", .invalidInput),
            ("get k -w json", .invalidInput), ("put k v --lease x", .badArguments), ("get k 'open", .invalidInput),
            ("del a b c", .badArguments), ("del k --help", .invalidInput), ("get k --xyzzy", .invalidInput),
        ] {
            do throws(CommandError) {
                _ = try TxnCommand.operation(Array(line.utf8))
                Issue.record("\(line) was taken")
            } catch {
                #expect(error.code == code)
            }
        }
    }
}
