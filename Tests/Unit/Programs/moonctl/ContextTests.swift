import MoonraftTOML
import Testing

@testable import MoonraftCommandFixture
@testable import MoonraftCommandKit
@testable import moonctl

// Contexts fill in what the command line and the environment leave open.
struct ContextTests {
    private let prod = ClusterContext(
        name: "prod",
        values: [
            "endpoints": "https://10.0.0.1:2379,10.0.0.2:2379", "user": "root", "password": "s", "cacert": "/ca.pem",
        ])

    private func applied(_ line: String) throws -> GlobalFlags {
        var flags = try parse(line, as: GetCommand.self).global
        try prod.apply(to: &flags)
        return flags
    }

    @Test func flagsComeFirst() throws {
        let all = try applied("get a")
        #expect(all.endpoints == prod.endpoints)
        #expect(all.user == "root" && all.password == "s" && all.cacert == "/ca.pem")
        #expect(try applied("get a --endpoints=b:1").endpoints == ["b:1"])
        // Nobody's name gets root's password.
        let alice = try applied("get a --user alice")
        #expect(alice.user == "alice" && alice.password == nil)
        #expect(try applied("get a --discovery-srv=b").endpoints == nil)
    }

    @Test func aPasswordStaysWithItsCluster() {
        #expect(prod.covers(["10.0.0.1:2379"]))
        #expect(prod.covers(["https://10.0.0.2:2379/", "http://10.0.0.1:2379"]))
        #expect(!prod.covers(["10.0.0.1:2379", "10.0.0.3:2379"]))
        #expect(!prod.covers(["10.0.0.1:2380"]))
    }

    @Test func theFileKeepsEverything() throws {
        var file = ContextFile()
        file.set(prod)
        file.set(
            ClusterContext(name: "a \"b\"", values: ["discovery-srv": "example.com", "insecure-discovery": "false"]))
        file.current = "prod"
        let again = try ContextFile(text: file.text, path: "contexts.toml")
        #expect(again == file)
        #expect(again["prod"]?.hasSecrets == true && again["a \"b\""]?.hasSecrets == false)
        file.remove("prod")
        #expect(file.current.isEmpty && file["prod"] == nil)
    }

    @Test func anImportAsksAboutTheDomainThatOverridesTheEndpoints() {
        func place(_ domain: String) -> String {
            ClusterContext(name: "a", values: ["endpoints": "b:1", "discovery-srv": domain]).place
        }
        #expect(place("example.com") == "SRV records of example.com")
        #expect(place("") == "b:1")
    }

    @Test func anotherSpellingOfAnEndpointDoesNotDropTLS() throws {
        for (text, hasOptions) in [
            ("10.0.0.1:2379", false), ("http://10.0.0.1:2379", true), ("http://10.0.0.2:2379", true),
        ] {
            #expect(throws: CommandError.self) { try prod.requireTLS(of: [text], hasOptions: hasOptions) }
        }
        try prod.requireTLS(of: ["10.0.0.1:2379", "http://10.0.0.3:2379"], hasOptions: true)
        try prod.requireTLS(of: ["https://10.0.0.1:2379", "http://10.0.0.2:2379"], hasOptions: false)
    }

    @Test func errorsInTheFileHaveAPlace() {
        for (text, message) in [
            ("[context.a]\nendpoint = \"b:1\"\n", "f:2:1: a context has no endpoint"),
            ("currant = \"a\"\n", "f:1:1: expected current or [context.NAME], found currant"),
            ("[context.a]\nuser = 1\n", "f:2:8: user cannot be an integer"),
        ] {
            do throws(ConfigurationError) {
                _ = try ContextFile(text: text, path: "f")
                Issue.record("\(text) was accepted")
            } catch {
                #expect("\(error)" == message)
            }
        }
    }
}
