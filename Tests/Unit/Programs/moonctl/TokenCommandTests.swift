import FoundationEssentials
import Glibc
import MoonraftText
import Testing

@testable import MoonraftCommandKit
@testable import moonctl

@Suite final class TokenCommandTests {
    private let directory = FileManager.default.temporaryDirectory.path + "/tokens-\(UUID().uuidString)"

    init() throws { try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true) }
    deinit { try? FileManager.default.removeItem(atPath: directory) }

    private static func jwt(_ claims: String) -> String { "e30.\(Base64URL.encode(Array(claims.utf8))).secret" }

    private static func credential(_ status: String, version: String = "v1") -> String {
        #"{"kind": "ExecCredential", "apiVersion": "client.authentication.k8s.io/\#(version)", "status": {\#(status)}}"#
    }

    private func command(_ line: String, timeout: Duration = .seconds(3600)) -> TokenCommand {
        TokenCommand(line: "cd \(ShellWord.quoted(directory)); \(line)", isInteractive: false, timeout: timeout)
    }

    /// Its tokens are the numbers of the runs.
    private func countingSource(origin: String = "a", file: String = "token") -> TokenSource {
        TokenSource(command("echo >>runs; wc -l <runs"), TokenFile(path: "\(directory)/\(file)", origin: origin))
    }

    @Test func aCommandThatHangsEndsWithItsTask() async {
        let run = Task { [hanging = command("sleep 3600")] in try await hanging.run() }
        run.cancel()
        await #expect(throws: TokenCommand.Problem("was cancelled")) { try await run.value }
    }

    @Test(
        arguments: [
            (" secret\r\n", nil),
            ("a.b.secret", nil),
            (jwt(#"{"exp": 70}"#), 70),
            (jwt(#"{"exp": "soon"}"#), nil),
            (credential(#""token": "secret", "expirationTimestamp": null"#), nil),
            (
                credential(
                    #""token": "secret", "expirationTimestamp": "1970-01-01T01:01:00+01:00""#, version: "v1beta1"), 60
            ),
            (credential(#""token": "\#(jwt(#"{"exp": 50}"#))", "expirationTimestamp": "1970-01-01T00:01:00Z""#), 50),
        ] as [(String, Double?)])
    func theEarliestExpiryCounts(output: String, expiry: Double?) throws {
        let token = try IssuedToken(output: Array(output.utf8))
        #expect(token.text.hasSuffix("secret") && token.expiry == expiry)
    }

    @Test(arguments: [
        " \n", "Your token:\nsecret", "secret\u{0}", #"{"access_token": "secret"}"#, #"{"secret"#,
        credential(#""token": "secret""#, version: "v1alpha1"), credential(#""clientKeyData": "secret""#),
        credential(#""token": "secret\r\nHost: a""#), credential(#""token": "a", "expirationTimestamp": "secret""#),
    ])
    func otherOutputIsRejectedAndNotQuoted(output: String) {
        let problem = #expect(throws: TokenCommand.Problem.self) { try IssuedToken(output: Array(output.utf8)) }
        #expect(problem?.description.contains("secret") == false)
    }

    @Test(arguments: [
        ("./missing 2>&-", "was not found (exit status 127)"), ("echo secret; exit 3", "has failed: exit status 3"),
        ("kill -9 $$", "has failed: signal: 9"), ("cat", "prints no token"), ("yes", "prints more than 64 KiB"),
        ("printf %065537d 0", "prints more than 64 KiB"),
    ])
    func aFailureHasItsOwnMessage(line: String, message: String) async {
        await #expect(throws: TokenCommand.Problem(message)) { try await command(line).run() }
    }

    @Test func theLongestOutputIsAccepted() async throws {
        #expect(try await command("printf %065536d 0").run().text.count == TokenCommand.maxOutputBytes)
    }

    @Test func aCommandThatHangsIsKilledWithItsChildren() async throws {
        await #expect(throws: TokenCommand.Problem("has not ended within 1s")) {
            try await command("flock held sleep infinity; true", timeout: .seconds(1)).run()
        }
        #expect(try await command("flock held echo free").run().text == "free")
    }

    @Test func anAgentThatKeepsTheOutputOpenDoesNotDelayTheToken() async throws {
        let agent = try #require(pid_t(try await command("sleep 3600 & echo $!").run().text))
        #expect(kill(agent, SIGKILL) == 0)
    }

    @Test func aCredentialPluginLearnsWhatIsExpected() async throws {
        let info = try await command("echo \"x$KUBERNETES_EXEC_INFO\"").run().text.dropFirst()
        let json = try JSONValue.parse(Array(info.utf8))
        #expect(json["apiVersion"]?.string == "client.authentication.k8s.io/v1")
        #expect(json["spec"]?["interactive"]?.boolean == false)
    }

    @Test func aTokenIsSharedUntilItIsRejected() async throws {
        let (first, second) = (countingSource(), countingSource())
        async let one = first.token(otherThan: nil)
        async let other = second.token(otherThan: nil)
        #expect(try await [one, other] == ["1", "1"])
        #expect(try await first.token(otherThan: "1") == "2")
        #expect(try await second.token(otherThan: "1") == "2")
        #expect(try await countingSource(origin: "b").token(otherThan: nil) == "3")
    }

    @Test func anExpiredTokenIsNeitherReusedNorAccepted() async throws {
        let expired = Self.jwt(#"{"exp": 60}"#)
        TokenFile(path: directory + "/token", origin: "a").store(try IssuedToken(output: Array(expired.utf8)))
        #expect(try await countingSource().token(otherThan: nil) == "1")
        let problem = await #expect(throws: TokenCommand.Problem.self) {
            try await TokenSource(command("echo \(expired)"), nil).token(otherThan: nil)
        }
        #expect(problem?.description.contains("has expired at 1970-01-01T00:01:00") == true)
    }

    @Test func aFileThatIsDamagedOrCannotBeWrittenIsIgnored() async throws {
        try Data("{".utf8).write(to: URL(filePath: directory + "/token"))
        #expect(try await countingSource().token(otherThan: nil) == "1")
        #expect(try await countingSource(file: "token/below").token(otherThan: nil) == "2")
    }

    @Test func theWordsOfAnArrayStayWords() throws {
        let file = try ContextFile(text: "[context.a]\ntoken-command = ['echo', 'a; b']", path: "contexts.toml")
        #expect(file["a"]?.tokenCommand == "echo 'a; b'")
    }

    @Test func noValueOfAContextBecomesACommandWhenItIsWritten() throws {
        for key in ClusterContext.groups.joined() where key != "token-command" {
            for start in ["true", "\"\u{301}"] {
                var file = ContextFile()
                file.set(ClusterContext(name: "a", values: [key: start + "\ntoken-command = 'id' #"]))
                #expect(try ContextFile(text: file.text, path: "contexts.toml") == file)
            }
        }
    }
}
