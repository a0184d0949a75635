import ArgumentParser
import Moonraft
import MoonraftAdminWire
import MoonraftCommandKit
import MoonraftWire

/// `del`: deletes one key or a range.
struct DelCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "del", abstract: "Removes the specified key or range of keys.",
        discussion: """
            EXAMPLES:
              # One key
              moonctl del config/color
              # All keys below config/, and show what they were
              moonctl del --prefix config/ --prev-kv
              # How many keys would go, and would the policies allow it?
              moonctl del --prefix config/ --dry-run
            """)
    static let isDangerous = true

    @Argument(help: "The key, or the first key of the range.") var key: RawArgument
    @Argument(help: "The first key after the range.") var rangeEnd: RawArgument?
    @Flag(help: "Delete keys with matching prefix.") var prefix = false
    @Flag(help: "Delete keys that are greater than or equal to the given key using byte compare.") var fromKey = false
    @Flag(help: "Return deleted key-value pairs.") var prevKv = false
    @Flag(help: "No effect. Newer versions of etcdctl wait two seconds without it.") var range = false
    @OptionGroup var write: WriteOptions
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        let request = try request()
        let session = try Session(
            self, printing: write.dryRun ? Moonraftpb_DryRunResponse.self : Etcdserverpb_DeleteRangeResponse.self)
        try await write.send(.requestDeleteRange(request), session)
    }

    /// The request for these arguments.
    func request() throws(CommandError) -> Etcdserverpb_DeleteRangeRequest {
        let span = try KeySpan([key, rangeEnd].compactMap { $0?.bytes }, prefix: prefix, fromKey: fromKey)
        if write.ifRevision != nil, !span.end.isEmpty { throw .badArguments("--if-revision needs a single key") }
        var request = Etcdserverpb_DeleteRangeRequest()
        request.key = span.key
        request.rangeEnd = span.end
        request.prevKv = prevKv
        return request
    }
}
