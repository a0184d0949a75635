// The file forgives habits: paths start at it, etcd's names get a suggestion, and a review names what is probably not meant.

import Foundation
import MoonraftTOML
import Testing

@testable import MoonraftSettings

/// Tests cannot change the working directory, so each uses a folder with a unique name there, and the same beside its file.
@Suite final class RelativePathTests {
    private let folder = ".relative-\(UUID().uuidString.prefix(8))"
    private let home = "/tmp/moonraft-\(UUID().uuidString.prefix(8))"
    private var beside: String { "\(home)/\(folder)" }
    private var dataFile: String { "member.data-dir = \"\(folder)\"" }

    init() throws { try make(home) }

    deinit {
        for path in [folder, home] { try? FileManager.default.removeItem(atPath: path) }
    }

    private func make(_ path: String) throws {
        try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
    }

    private func makeData(in path: String) throws { try make(path + "/member/wal/0.wal") }

    private func read(_ text: String, by flag: String = "--config", _ more: [String] = []) throws -> LoadedConfiguration
    {
        try LoadedConfiguration(flags: CommandLineFlags([flag, home + "/m"] + more, table: .core), environment: [:]) {
            _ in text
        }
    }

    @Test func everyPathStartsAtTheFile() throws {
        let settings = try read(
            """
            member.data-dir = "data/{name}"
            clients.admin-socket = "admin.sock"
            peer-tls.trusted-ca-file = "ca.crt"
            auth.users-file = "users.toml"
            auth.token = "jwt,priv-key=token.key,sign-method=ES256"
            log.outputs = ["stderr", "member.log", "/absolute.log"]
            """
        ).configuration
        #expect(settings.member.dataDirectory == home + "/data/default")
        #expect(settings.clients.adminSocket == home + "/admin.sock")
        #expect(settings.peerTLS.authorities == home + "/ca.crt")
        #expect(settings.auth.usersFile == home + "/users.toml")
        #expect(settings.auth.token == "jwt,priv-key=\(home)/token.key,sign-method=ES256")
        #expect(settings.log.outputs == ["stderr", home + "/member.log", "/absolute.log"])
    }

    @Test func defaultsFlagsAndEtcdsFileKeepTheirMeaning() throws {
        #expect(try read("").configuration.member.dataDirectory == "default.moonraft")
        #expect(try read(dataFile, ["--data-dir=flag"]).configuration.member.dataDirectory == "flag")
        #expect(try read("data-dir: yaml", by: "--config-file").configuration.member.dataDirectory == "yaml")
    }

    @Test func aFileInTheWorkingDirectoryIsNeverUsed() throws {
        try make(folder)
        #expect(try read("auth.users-file = \"\(folder)\"").configuration.auth.usersFile == beside)
        #expect(try read(dataFile).configuration.member.dataDirectory == beside)
    }

    @Test func aMemberDoesNotStartEmptyIfItsPathHasDataOnlyInTheWorkingDirectory() throws {
        try makeData(in: folder)
        let error = #expect(throws: ConfigurationError.self) { try read(dataFile) }
        #expect(error?.message.contains("write the absolute path") == true)
        try makeData(in: beside)
        #expect(try read(dataFile).configuration.member.dataDirectory == beside)
    }
}

@Suite struct HabitTests {
    @Test(arguments: [
        ("[storage]\nquota-backend-bytes = 5", "did you mean \"storage.quota\"?"),
        ("auto-compaction-retention = 1", "did you mean \"compaction.auto-retention\"?"),
        ("[peer-tls]\ncert_file = \"c\"", "did you mean \"peer-tls.cert-file\"?"),
        ("[[cluster.member]]\nadvertise-client-urls = []", "did you mean \"client-urls\"?"),
        ("max-wals = 5", "etcd's --max-wals has no setting in Moonraft"),
    ])
    func etcdsNamesGetASuggestion(text: String, ending: String) {
        #expect(failure(text).hasSuffix(ending))
    }

    @Test(arguments: [
        ("clients.admin-socket = \"/no/such/s\"", "its directory does not exist"),
        ("clients.listen = [\"unix:///no/such/s\"]", "its directory does not exist"),
    ])
    func aReviewRejectsPlacesThatCannotWork(text: String, reason: String) throws {
        let loaded = try load(text)
        let error = #expect(throws: ConfigurationError.self) { try loaded.review() }
        #expect(error?.location?.line == 1 && error?.message.contains(reason) == true)
    }

    @Test func aReviewAcceptsPlacesThatAStartCreates() throws {
        #expect(try load("clients.admin-socket = \"/tmp/s\"").review().isEmpty)
        #expect(try load("clients.admin-socket = \"/run/not-yet/s\"").review().count == 1)
    }

    @Test func aReviewWarnsOfTwoMembersAndOfOneClientURLForTwo() throws {
        func review(clientPorts: [Int]) throws -> String {
            let tables = clientPorts.enumerated().map { index, port in
                """
                [[cluster.member]]
                name = "n\(index)"
                peer-urls = ["http://127.0.0.1:10\(index)"]
                client-urls = ["http://127.0.0.1:\(port)"]
                """
            }
            return try load(tables.joined(separator: "\n"), ["--member=n0"]).review().joined()
        }
        #expect(try review(clientPorts: [1, 2, 3]).isEmpty)
        #expect(try review(clientPorts: [1, 2]).contains("two members"))
        #expect(try review(clientPorts: [1, 2, 2]).contains("is also that of \"n1\""))
    }
}

extension LoadedConfiguration {
    fileprivate func review() throws -> [String] { try ConfigurationReview(of: self).run() }
}
