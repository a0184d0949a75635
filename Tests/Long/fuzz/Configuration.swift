// What operators write.

import Moonraft
import MoonraftAccounts
import MoonraftAuditView
import MoonraftHTTPClient
import MoonraftModuleKit
import MoonraftServer
import MoonraftSettings
import MoonraftTOML
import MoonraftText

@testable import MoonraftCommandKit
@testable import MoonraftCryptography
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginSinks
@testable import MoonraftPluginTools

private let allSettings = SettingTable(allModules)

func configurationHarnesses() throws -> [Harness] {
    let usersFile = try emptyDirectory("users") + "/users.toml"
    let users = """
        [[role]]
        name = "r"
        permissions = [{ prefix = "a", access = "read" }]
        [[user]]
        name = "u"
        password-variable = "P"
        roles = ["r"]
        """
    let toml = #"""
        a."b c" = [1, -2.5e3, 0x1F, true, 'x', "\u00e9\n", 1979-05-27T07:32:00Z, { d = inf }] # note
        [[t.u]]
        v = """
        w\
        """
        """#
    let binding = "[[plugin]]\nname = \"p\"\nid = \"q\"\nmode = \"off\"\n[plugin.config]\na = 1\n"
    func load(_ flag: String, _ text: String) throws {
        _ = try LoadedConfiguration.all(flags: CommandLineFlags([flag, "file"], table: allSettings), environment: [:]) {
            _ in text
        }
    }
    let settings = ConfigurationPage.reference(allSettings)
    // The text lists every setting with its default.
    let sections = settings.split(separator: "\n[").dropFirst().map { section in
        "[" + section.split(separator: "\n").filter { !$0.hasPrefix("#") || $0.contains(" = ") }.joined(separator: "\n")
    }
    return [
        Harness("TOML", texts: [toml]) { text in
            let written = TOMLText.quoted(text)
            let read = try? TOMLDocument.parse(text: "a = " + written, file: "file")["a"]?.string
            precondition(read == text, "a string changes when it is written and read")
            _ = try TOMLDocument.parse(text: text, file: "file")
        },
        Harness("settings", texts: sections) { try? load("--config", $0) },
        Harness(
            "YAML of etcd",
            texts: [
                "name: 'a' # b\nsnapshot-count: 5\nclient-transport-security:\n  auto-tls: false\n",
                "a: &a {auto-tls: no}\npeer-transport-security:\n  <<: *a\nname: >-\n  b\nname: c\nmax-txn-ops: 1e3\n",
            ]
        ) {
            try load("--config-file", $0)
        },
        Harness("flags", texts: ["--name=a --listen-client-urls http://127.0.0.1:1 --heartbeat-interval 50"]) {
            _ = try LoadedConfiguration(
                flags: CommandLineFlags($0.split(separator: " ").map(String.init), table: allSettings), environment: [:]
            ) { _ in "" }
        },
        Harness("manifest", seeds: bundled("plugin.toml").filter { $0.count < 4096 }) { input in
            let name = try TOMLDocument.parse(text: text(input), file: "file")["name"]?.string ?? "p"
            _ = try PluginManifest(PluginPackage(name: name, files: [("plugin.toml", input), ("init.lua", [])]))
        },
        Harness("bindings", texts: [binding]) { text in
            let tables = try BindingText.tables(text, file: "file")
            _ = BindingText.merge(tables, changes: tables, packages: ["p"])
            _ = try PluginBinding.parse(
                (TOMLDocument.parse(text: text, file: "file")["plugin"]?.array ?? []).compactMap(\.table))
        },
        Harness("users", seeds: [bytes(users)]) { input in
            try write(input, to: usersFile)
            _ = try Accounts(file: usersFile, environment: ["P": "p"])
        },
        Harness("contexts", texts: [""]) { _ = try ContextFile(text: $0, path: "file") },
        Harness("URLs", texts: ["https://[::1]:2379", "a=http://b:1,c=unix://d:2", "http://a/b?c"]) { text in
            _ = (try? EndpointURL.list(text), try? InitialMember.list(text), try? Endpoint(text))
            _ = (try? HTTPURL(text), try? HTTPURL("https://a/b").redirected(to: text))
        },
        Harness("values", texts: ["1h2.5m", "64MiB", "jwt,pub-key=a,sign-method=RS256,ttl=5m"]) { text in
            _ = (try? SettingText.duration(text), try? SettingText.size(text), try? SettingText.integer(text))
            _ = (try? GoDuration.parse(text), try? TokenOptions(authToken: text), PastTime.parse(text, now: 1e9))
        },
    ]
}
