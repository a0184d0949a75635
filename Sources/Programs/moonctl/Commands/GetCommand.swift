import ArgumentParser
import Moonraft
import MoonraftCommandKit
import MoonraftGoText
import MoonraftWire

/// `get`: reads one key or a range.
struct GetCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "get", abstract: "Gets the key or a range of keys.",
        discussion: """
            EXAMPLES:
              # One key and its value
              moonctl get config/color
              # Only the value, for a script
              moonctl get config/color --print-value-only
              # All keys below config/, without their values
              moonctl get --prefix config/ --keys-only
              # With revisions and leases, as JSON with plain strings
              moonctl get --prefix config/ -o json
              # The value as it was at revision 120
              moonctl get config/color --rev=120
            """)

    @Argument(help: "The key, or the first key of the range.") var key: RawArgument
    @Argument(help: "The first key after the range.") var rangeEnd: RawArgument?
    @Argument(help: .ignored) var extra: [String] = []
    @Flag(help: "Get keys with matching prefix.") var prefix = false
    @Flag(help: "Get keys that are greater than or equal to the given key using byte compare.") var fromKey = false
    @Flag(help: "Get only the count.") var countOnly = false
    @Flag(help: "Get only the keys.") var keysOnly = false
    @Flag(help: "Only write values when using the simple output format.") var printValueOnly = false
    @Flag(help: "Use the RangeStream RPC.") var stream = false
    @Option(help: "Linearizable (l) or serializable (s).") var consistency = "l"
    @Option(help: "Order of results: ASCEND (the default) or DESCEND.") var order: String?
    @Option(help: "Sort target: CREATE, KEY, MODIFY, VALUE or VERSION.") var sortBy: String?
    @Option(help: "Maximum number of results.", transform: GoNumber.integer) var limit: Int64 = 0
    @Option(help: "The revision to read.", transform: GoNumber.integer) var rev: Int64 = 0
    @Option(help: "Minimum create revision.", transform: GoNumber.integer) var minCreateRev: Int64 = 0
    @Option(help: "Maximum create revision.", transform: GoNumber.integer) var maxCreateRev: Int64 = 0
    @Option(help: "Minimum modification revision.", transform: GoNumber.integer) var minModRev: Int64 = 0
    @Option(help: "Maximum modification revision.", transform: GoNumber.integer) var maxModRev: Int64 = 0
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        let request = try request()
        let session = try Session(self, printing: nil, valuesOnly: printValueOnly)
        if request.countOnly && session.options.format != .fields && !session.options.format.isReadable {
            throw .badArguments("--count-only is only for `--write-out=fields`")
        }
        if printValueOnly, session.options.format != .simple {
            throw .badArguments("print-value-only is only for `--write-out=simple`")
        }
        try session.require(Etcdserverpb_RangeResponse.self)
        let response: Etcdserverpb_RangeResponse
        if stream {
            response = try await Self.readStream(request, session)
        } else {
            response = try await session.call(.range, request)
        }
        try session.print(response)
    }

    /// The request for these arguments.
    func request() throws(CommandError) -> Etcdserverpb_RangeRequest {
        let span = try KeySpan([key, rangeEnd].compactMap { $0?.bytes }, prefix: prefix, fromKey: fromKey)
        var request = Etcdserverpb_RangeRequest()
        request.key = span.key
        request.rangeEnd = span.end
        request.keysOnly = keysOnly
        request.countOnly = countOnly
        if request.keysOnly && request.countOnly {
            throw .badArguments(
                "`--keys-only` and `--count-only` cannot be set at the same time, choose one")
        }
        switch consistency {
        case "l": break
        case "s": request.serializable = true
        case let other:
            throw CommandError(.badFeature, "unknown consistency flag \(GoText.quote(other))")
        }
        request.limit = limit
        request.revision = max(0, rev)
        request.minCreateRevision = minCreateRev
        request.maxCreateRevision = maxCreateRev
        request.minModRevision = minModRev
        request.maxModRevision = maxModRev
        request.sortOrder = try Self.order(order ?? "")
        request.sortTarget = try Self.target(sortBy ?? "")
        // The server returns keys in ascending order anyway. A request to sort would make it read all of them.
        if request.sortTarget == .key, request.sortOrder == .ascend { request.sortOrder = .none }
        return request
    }

    private static func order(
        _ text: String
    ) throws(CommandError) -> Etcdserverpb_RangeRequest.SortOrder {
        switch text.uppercased() {
        case "": return .none
        case "ASCEND": return .ascend
        case "DESCEND": return .descend
        default: throw CommandError(.badFeature, "bad sort order \(text)")
        }
    }

    private static func target(
        _ text: String
    ) throws(CommandError) -> Etcdserverpb_RangeRequest.SortTarget {
        switch text.uppercased() {
        case "", "KEY": return .key
        case "CREATE": return .create
        case "MODIFY": return .mod
        case "VALUE": return .value
        case "VERSION": return .version
        default: throw CommandError(.badFeature, "bad sort target \(text)")
        }
    }

    /// Reads the range in chunks and joins them.
    private static func readStream(
        _ request: Etcdserverpb_RangeRequest, _ session: Session
    ) async throws(CommandError) -> Etcdserverpb_RangeResponse {
        var whole = Etcdserverpb_RangeResponse()
        try await session.perform { client in
            try await client.channel.stream(.rangeStream, request, .init(timeout: session.options.commandTimeout)) {
                merge(try Etcdserverpb_RangeStreamResponse(decoding: $0).rangeResponse, into: &whole)
            }
        }
        return whole
    }

    private static func merge(
        _ part: Etcdserverpb_RangeResponse, into whole: inout Etcdserverpb_RangeResponse
    ) {
        if part.hasHeader { whole.header = part.header }
        whole.kvs.append(contentsOf: part.kvs)
        if part.more { whole.more = true }
        if part.count != 0 { whole.count = part.count }
    }
}
