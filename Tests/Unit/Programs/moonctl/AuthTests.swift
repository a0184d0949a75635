import FoundationEssentials
import MoonraftWire
import Testing

@testable import MoonraftCommandFixture
@testable import MoonraftCommandKit
@testable import moonctl

// Arguments that describe users and permissions, and texts about roles. The end-to-end tests compare them with
// etcdctl's; here are the cases that are hard to reach there.
struct AuthTests {
    private func span(_ words: [String], prefix: Bool = false, fromKey: Bool = false) throws -> PermissionSpan {
        try PermissionSpan(words.map { Array($0.utf8) }, prefix: prefix, fromKey: fromKey)
    }

    private func text(_ bytes: [UInt8]) -> String { String(decoding: bytes, as: UTF8.self) }

    @Test func aPermissionCoversAKeyARangeOrAPrefix() throws {
        #expect(text(try span(["k"]).text) == "k")
        #expect(text(try span(["a", "c"]).text) == "[a, c)")
        #expect(text(try span(["az"], prefix: true).text) == "[az, a{) (prefix az)")
        #expect(text(try span(["k"], fromKey: true).text) == "[k, <open ended>")
        // Etcdctl ignores the end here.
        #expect(text(try span(["", "c"]).text) == "[\0, c)")
        for everything in [try span([""], prefix: true), try span([""], fromKey: true)] {
            #expect(everything.key == Data([0]) && everything.end == Data([0]))
        }
        let bytes = try PermissionSpan([[0xFF]], prefix: true, fromKey: false)
        #expect(bytes.text == Array("[".utf8) + [0xFF] + Array(", <open ended> (prefix ".utf8) + [0xFF, 0x29])
    }

    @Test func aNewUserComesWithAPasswordFromOnePlace() throws {
        func user(_ argument: String, hasPassword: Bool = true, password: String = "") throws -> [String] {
            let request = try UserCommands.newUser(argument, hasPassword: hasPassword, password: password) { _ in
                "asked"
            }
            return [request.name, request.password, "\(request.options.noPassword)"]
        }
        #expect(try user("a") == ["a", "asked", "false"])
        #expect(try user("a:b:c") == ["a", "b:c", "false"])
        #expect(try user("a:b", password: "c") == ["a:b", "c", "false"])
        #expect(try user("a:b", hasPassword: false) == ["a:b", "", "true"])
        #expect(throws: CommandError.self) { try user(":b") }
    }

    @Test func theRoleRootMayDoEverythingWithoutAGrant() {
        func shown(_ name: String) -> String {
            var output = Output()
            RoleReport(name: name, response: Etcdserverpb_AuthRoleGetResponse()).simple(&output, OutputStyle())
            return text(output.bytes)
        }
        #expect(shown("root") == "Role root\nKV Read:\n\t[, <open ended>\nKV Write:\n\t[, <open ended>\n")
        #expect(shown("other") == "Role other\nKV Read:\nKV Write:\n")
    }

    @Test(arguments: [
        "--passwort=secret", "-password=secret", "---password=secret", "--passwort secret get a", "get a -psecret",
        "get a --passwort secret", "get a '--password secret'", "get a --limit --password=secret",
        "get a --endpoints --user=root:secret", "user add a secret", "user add a --no-password=secret",
        "user passwd a secret", "del a b root:secret",
    ])
    func anErrorNeverQuotesAPassword(line: String) throws {
        let error = try #require(parseError(line))
        #expect(!"\(error)".contains("secret"))
    }
}
