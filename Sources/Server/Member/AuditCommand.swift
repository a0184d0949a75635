// `moonraft audit`: works on the files of audit sinks, including those of a running member.

import ArgumentParser
import FoundationEssentials
import Glibc
import MoonraftAuditSearch
import MoonraftAuditView
import MoonraftPluginRuntime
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

struct AuditQueryCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "query", abstract: "Find audit records.",
        discussion: """
            It also reads rotated and compressed files, and has no time limit. A request appears as "allowed" instead \
            of "done" if only its record of the stage "decided" exists.
            """)

    /// Without `--last`, a search shows at most this many requests.
    private static let usualRows = 100_000

    @Option(
        parsing: .unconditional,
        help: "Everything about the request with this id, which ends the message of a rejection.")
    var id: String?

    @Option(parsing: .unconditional, help: "Requests of this user; \"\" for callers without a name.")
    var user: String?

    @Option(parsing: .unconditional, help: "Requests that name keys with this prefix.")
    var prefix: String?

    @Option(
        help: ArgumentHelp(
            "From this time on, in UTC: 1h30m (ago), 10:30 (today), 2026-01-31 or 2026-01-31T10:30:00Z.",
            valueName: "time"))
    var since: String?

    @Option(help: ArgumentHelp("Before this time.", valueName: "time"))
    var until: String?

    @Flag(help: "Rejected requests.")
    var refused = false

    @Flag(help: "Requests that have changed something, or tried to.")
    var writes = false

    @Option(
        help: ArgumentHelp(
            "Requests that this plugin rejected, or would have rejected in another mode.", valueName: "id"))
    var plugin: String?

    @Option(
        help: "Requests of this call, for example delete_range.",
        completion: .list(RPCKind.allCases.map { "\($0.name)" }))
    var rpc: String?

    @Option(help: ArgumentHelp("Only the newest requests.", valueName: "count"))
    var last: Int?

    @Flag(inversion: .prefixedNo, help: "Print the records as they are in the files.")
    var json = false

    @OptionGroup var file: ConfigurationOptions

    @Option(help: ArgumentHelp("The member's data directory.", valueName: "directory"), completion: .directory)
    var dataDir: String?

    @Argument(help: "Audit files or directories. By default, those of the configured members.", completion: .file())
    var paths: [String] = []

    func validate() throws {
        if let last, !(1...10_000_000).contains(last) {
            throw ValidationError("--last: expected a number from 1 to 10000000, found \"\(last)\"")
        }
    }

    func run() throws {
        let query = try makeQuery()
        let files = try paths.isEmpty ? sinkDirectories() : paths
        let chains = AuditFiles.chains(files)
        guard !chains.isEmpty else {
            throw ConfigurationError(message: "no audit file in \(files.joined(separator: ", "))")
        }
        let search = AuditSearch(query)
        let output = Output()
        var count = 0
        // Records in JSON are passed on as they are found, so their number has no limit.
        if json && last == nil {
            for chain in chains {
                try search.search(chain) { line in
                    output.add(line)
                    count += 1
                }
            }
        } else {
            var found: [[UInt8]] = []
            var isCut = false
            let maximum = last ?? Self.usualRows
            for chain in chains {
                // A request has up to two records.
                var newest = NewestLines(json ? maximum : 2 * maximum)
                try search.search(chain) { newest.add($0) }
                found += newest.finish()
                isCut = isCut || newest.isCut
            }
            count = found.count
            if json {
                for line in found.suffix(maximum) { line.withUnsafeBytes(output.add) }
            } else {
                let rows = AuditView.rows(found)
                for row in AuditView.inOrderOfWrites(Array(rows.suffix(maximum))) {
                    output.add(query.id == nil ? AuditView.line(row) + "\n" : AuditView.details(row))
                }
                if last == nil && (isCut || rows.count > maximum) {
                    let note = Array("only the newest \(maximum) requests are shown; --last changes that\n".utf8)
                    _ = write(STDERR_FILENO, note, note.count)
                }
            }
        }
        output.flush()
        if count == 0 { throw ConfigurationError(message: nothingFound(query)) }
    }

    private func nothingFound(_ query: AuditQuery) -> String {
        guard let id = query.id else { return "no record fits" }
        guard let slash = id.lastIndex(of: "/") else { return "no record has the id \(id)" }
        return "no record has the id \(id); the files of the member \(id[..<slash]) have it, unless its audit plugin "
            + "leaves such requests out or the file was deleted"
    }

    private func makeQuery() throws -> AuditQuery {
        var query = AuditQuery()
        query.id = id.map(AuditQuery.id(in:))
        query.user = user
        query.prefix = prefix.map { Array($0.utf8) }
        query.rpc = rpc
        if let name = query.rpc, RPCKind(name: name) == nil {
            let names = RPCKind.allCases.map { "\($0.name)" }.joined(separator: ", ")
            throw ConfigurationError(message: "--rpc: no call is named \(name); the calls are \(names)")
        }
        query.plugin = plugin
        query.isRejected = refused
        query.isWrite = writes
        func time(_ text: String?, _ flag: String) throws -> String? {
            try text.map { text in
                if let time = PastTime.parse(text, now: Date().timeIntervalSince1970) { return time }
                throw ConfigurationError(
                    message: "\(flag): expected a time such as 1h, 10:30 or 2026-01-31T10:30:00Z, found \"\(text)\"")
            }
        }
        query.since = try time(since, "--since")
        query.until = try time(until, "--until")
        return query
    }

    /// The sink directories of the selected member, or of all members in the configuration.
    private func sinkDirectories() throws -> [String] {
        let members = try file.loadMembers(dataDir.map { ["--data-dir", $0] } ?? [])
        return members.map { $0.configuration.member.dataDirectory + "/sinks" }
    }
}

/// Collects text for standard output.
private final class Output {
    private static let maximum = 1 << 20
    private var bytes: [UInt8] = []

    func add(_ line: UnsafeRawBufferPointer) {
        bytes.append(contentsOf: line)
        bytes.append(0x0A)
        if bytes.count > Self.maximum { flush() }
    }

    func add(_ text: String) {
        bytes += text.utf8
        if bytes.count > Self.maximum { flush() }
    }

    func flush() {
        bytes = shown(bytes, on: STDOUT_FILENO)
        var start = 0
        while start < bytes.count {
            let count = bytes[start...].withUnsafeBytes { write(STDOUT_FILENO, $0.baseAddress, $0.count) }
            if count < 0 && errno == EINTR { continue }
            // The reader has closed the pipe.
            guard count > 0 else { exit(1) }
            start += count
        }
        bytes.removeAll(keepingCapacity: true)
    }
}
