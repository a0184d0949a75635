// `moonraft audit`: works on the files of audit sinks, including those of a running member.

import ArgumentParser
import FoundationEssentials
import MoonraftAuditSearch
import MoonraftPluginSinks
import MoonraftPluginTools
import MoonraftTOML
import MoonraftText

struct AuditCommand: CommandGroup {
    static let configuration = CommandConfiguration(
        commandName: "audit",
        abstract: "Verify and search audit files.",
        subcommands: [AuditVerifyCommand.self, AuditQueryCommand.self])
}

struct AuditVerifyCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "verify", abstract: "Check the hash chain and the signatures of audit files.",
        discussion: """
            Without --strict, the files may be an export of a log store, with one JSON value or message on each line \
            (`jq -c` does that). The store may put text before a record, wrap it in other JSON as an object or a \
            string, reorder and add fields, change spaces and escapes, and mix in other lines. A line may have 5 MiB.

            The store must not cut or split a line, remove or rename a field, change the form of `time`, flatten \
            objects, turn numbers into strings, or add empty columns for the fields that a record lacks. If it does, \
            let it keep the original line too, and export only that.

            A chain cannot show that its first or last records are missing, or all records of a member. A gap exactly \
            where a member's id changed looks like the end of one chain and the start of another.

            Two file sinks of one member have the same sequence numbers. Verify them separately, or pass their \
            directory.
            """)

    @Option(
        name: .customLong("key-file"),
        help: ArgumentHelp("A secret key of the hash chain. May be repeated.", valueName: "file"), completion: .file())
    var keyFiles: [String] = []

    @Option(
        name: .customLong("public-key"),
        help: ArgumentHelp("A public key or certificate that signs checkpoints. May be repeated.", valueName: "file"),
        completion: .file())
    var publicKeys: [String] = []

    @Flag(
        inversion: .prefixedNo,
        help: "Accept only files as a member wrote them. The default if all are below a directory named sinks.")
    var strict: Bool?

    @Argument(help: "Audit files, or exports of a log store. Rotated files are checked too.", completion: .file())
    var files: [String]

    func run() throws {
        let keys = try keyFiles.flatMap { path in
            let file = try contents(path)
            let key = SavedSecret.bytes(in: file)
            // Releases up to 0.8.0 made the mark part of the key, and their records must stay verifiable.
            return file.starts(with: TextFile.byteOrderMark) ? [key, TextFile.byteOrderMark + key] : [key]
        }
        let signers = try publicKeys.map { path in
            let file = try contents(path)
            guard let pem = try? PEMText.cleaned(file), let signer = CheckpointKey(pem: pem) else {
                throw ConfigurationError(message: "\(path): expected a public key or a certificate in PEM form")
            }
            return signer
        }
        // The parts of an export belong together. Two file sinks in a member's directory have a chain each.
        let named = AuditFiles.chains(files.filter { !AuditFiles.isDirectory($0) })
        let found = AuditFiles.chains(files.filter(AuditFiles.isDirectory))
        guard !named.isEmpty || !found.isEmpty else {
            throw ConfigurationError(message: "no audit file in \(files.joined(separator: ", "))")
        }
        for sinks in [named] + found.map({ [$0] }) where !sinks.isEmpty {
            let isStrict = strict ?? sinks.joined().allSatisfy { $0.split(separator: "/").dropLast().contains("sinks") }
            let report = try PluginReports.verifyChains(sinks, keys: keys, signers: signers, isStrict: isStrict)
            print(report, terminator: "")
        }
    }

    private func contents(_ path: String) throws -> [UInt8] {
        guard let data = FileManager.default.contents(atPath: path) else {
            throw ConfigurationError(message: "cannot read \(path)")
        }
        return Array(data)
    }
}
