// `moonraft audit verify|query`: works on the files of audit sinks, of a running node too.

import Configuration
import FoundationEssentials
import Plugins

#if canImport(Glibc)
    import Glibc
#endif

enum AuditVerb {
    static func run(_ arguments: [String]) throws {
        let rest = Array(arguments.dropFirst())
        switch arguments.first {
        case "verify": try verify(rest)
        case "query": try AuditQueryCommand.run(rest)
        default: throw ConfigurationError(message: "unknown audit verb\n\(Usage.text)")
        }
    }

    /// Checks the hash chain of each file and its rotated ones.
    private static func verify(_ arguments: [String]) throws {
        let options = AuditOptions(arguments, valued: ["--key-file", "--public-key"], plain: [])
        var key = try options.values("--key-file").last.map(contents)
        while key?.last == 0x0A || key?.last == 0x0D { key?.removeLast() }
        let signers = try options.values("--public-key").map { path in
            guard let signer = CheckpointKey(pem: try contents(path)) else {
                throw ConfigurationError(message: "\(path): expected a public key or a certificate in PEM form")
            }
            return signer
        }
        let files = try options.rest()
        guard !files.isEmpty else { throw ConfigurationError(message: "name an audit file") }
        for chain in AuditFiles.chains(files) {
            print(try PluginReports.verifyChain(chain, key: key, signers: signers), terminator: "")
        }
    }

    private static func contents(_ path: String) throws -> [UInt8] {
        guard let data = FileManager.default.contents(atPath: path) else {
            throw ConfigurationError(message: "cannot read \(path)")
        }
        return Array(data)
    }
}

/// Flags with values, flags without, and other arguments.
struct AuditOptions {
    private var found: [String: [String]] = [:]
    private var others: [String] = []
    private var problem: String?

    init(_ arguments: [String], valued: Set<String>, plain: Set<String>) {
        var left = arguments[...]
        while let argument = left.popFirst() {
            let parts = argument.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
            if plain.contains(argument) {
                found[argument] = []
            } else if valued.contains(parts[0]) {
                guard let value = parts.count > 1 ? parts[1] : left.popFirst() else {
                    problem = "\(argument) needs a value"
                    return
                }
                found[parts[0], default: []].append(value)
            } else if argument.hasPrefix("-") {
                problem = "unknown flag \(argument)"
                return
            } else {
                others.append(argument)
            }
        }
    }

    func has(_ name: String) -> Bool { found[name] != nil }
    func values(_ name: String) -> [String] { found[name] ?? [] }

    /// The arguments that are no flags.
    ///
    /// - Throws: the first mistake of the command line.
    func rest() throws -> [String] {
        if let problem { throw ConfigurationError(message: problem) }
        return others
    }
}

/// `moonraft audit query`: finds records and shows them.
enum AuditQueryCommand {
    private static let valued: Set = [
        "--id", "--user", "--prefix", "--since", "--until", "--rpc", "--plugin", "--last", "--config", "--data-dir",
        "--member",
    ]
    /// Without `--last`, a search shows at most this many requests.
    private static let usualRows = 100_000

    private static let help = """
        usage: moonraft audit query [flags] [FILE or FOLDER...]
          --id ID           everything about the request with this id, which ends the error text of a refusal
          --user NAME       requests of this user; "" for callers without a name
          --prefix PREFIX   requests that name keys below it
          --since TIME      from then on: 1h30m ago, 10:30 today, 2026-01-31, 2026-01-31T10:30:00Z (times are in UTC)
          --until TIME      before then
          --refused         refused requests
          --plugin ID       requests that this plugin refused, or would have refused in another mode
          --rpc CALL        requests of this call, for example delete_range
          --last N          the newest N
          --json            the records as they are in the files
          --config FILE, --data-dir DIR   where the node has its files, if you name none
          --member NAME     only this member of the configuration file
        """

    static func run(_ arguments: [String]) throws {
        let options = AuditOptions(arguments, valued: valued, plain: ["--refused", "--json", "--help", "-h"])
        let paths = try options.rest()
        if options.has("--help") || options.has("-h") { return print(help) }
        let query = try self.query(options)
        let last = try options.values("--last").last.map { text in
            guard let number = Int(text), (1...10_000_000).contains(number) else {
                throw ConfigurationError(message: "--last: expected a number from 1 to 10000000, found \"\(text)\"")
            }
            return number
        }
        let files = try paths.isEmpty ? configured(options) : paths
        let chains = AuditFiles.chains(files)
        guard !chains.isEmpty else {
            throw ConfigurationError(message: "no audit file in \(files.joined(separator: ", "))")
        }
        let search = AuditSearch(query)
        let output = Output()
        var count = 0
        // Records in JSON are passed on as they are found, so their number has no limit.
        if options.has("--json") && last == nil {
            for chain in chains {
                try search.search(chain) { line in
                    output.add(line)
                    count += 1
                }
            }
        } else {
            var found: [[UInt8]] = []
            var isCut = false
            let maximum = last ?? usualRows
            for chain in chains {
                // A request has up to two records.
                var newest = NewestLines(options.has("--json") ? maximum : 2 * maximum)
                try search.search(chain) { newest.add($0) }
                found += newest.finish()
                isCut = isCut || newest.isCut
            }
            count = found.count
            if options.has("--json") {
                for line in found.suffix(maximum) { line.withUnsafeBytes(output.add) }
            } else {
                let rows = AuditView.rows(found)
                for row in rows.suffix(maximum) {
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

    private static func nothingFound(_ query: AuditQuery) -> String {
        guard let id = query.id else { return "no record fits" }
        guard let slash = id.lastIndex(of: "/") else { return "no record has the id \(id)" }
        return "no record has the id \(id); the files of the member \(id[..<slash]) have it, unless its audit plugin "
            + "leaves such requests out or the file was deleted"
    }

    private static func query(_ options: AuditOptions) throws -> AuditQuery {
        var query = AuditQuery()
        // People copy the whole end of an error text.
        query.id = options.values("--id").last.map { text in
            let start = text.hasPrefix("[id ") ? text.dropFirst(4) : text[...]
            return String(start.hasSuffix("]") ? start.dropLast() : start)
        }
        query.user = options.values("--user").last
        query.prefix = options.values("--prefix").last
        query.rpc = options.values("--rpc").last
        if let name = query.rpc, RPCKind(name: name) == nil {
            let names = RPCKind.allCases.map { "\($0.name)" }.joined(separator: ", ")
            throw ConfigurationError(message: "--rpc: no call is named \(name); the calls are \(names)")
        }
        query.plugin = options.values("--plugin").last
        query.isRefused = options.has("--refused")
        func time(_ flag: String) throws -> String? {
            try options.values(flag).last.map { text in
                if let time = AuditTime.parse(text, now: Date().timeIntervalSince1970) { return time }
                throw ConfigurationError(
                    message: "\(flag): expected a time such as 1h, 10:30 or 2026-01-31T10:30:00Z, found \"\(text)\"")
            }
        }
        query.since = try time("--since")
        query.until = try time("--until")
        return query
    }

    /// The sink folders of the node, or of all members in the configuration.
    private static func configured(_ options: AuditOptions) throws -> [String] {
        let flags = ["--config", "--data-dir", "--member"].flatMap { name in
            options.values(name).flatMap { [name, $0] }
        }
        let members = try LoadedConfiguration.all(
            flags: CommandLineFlags(flags), environment: ProcessInfo.processInfo.environment)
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
        var start = 0
        while start < bytes.count {
            let count = bytes[start...].withUnsafeBytes { write(STDOUT_FILENO, $0.baseAddress, $0.count) }
            if count < 0 && errno == EINTR { continue }
            // Nobody reads any more.
            guard count > 0 else { exit(1) }
            start += count
        }
        bytes.removeAll(keepingCapacity: true)
    }
}
