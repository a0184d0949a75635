import ArgumentParser
import FoundationEssentials
import Moonraft
import MoonraftAdminWire
import MoonraftCommandKit
import MoonraftGoText
import MoonraftWire

/// `put`: writes one key. The value is the second argument or all of standard input.
struct PutCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "put", abstract: "Puts the given key into the store.",
        discussion: """
            EXAMPLES:
              # A value
              moonctl put config/color blue
              # A value from a file
              moonctl put config/motd < /etc/motd
              # A key that goes away with a lease
              moonctl put service/a 10.0.0.1 --lease=694d77aa9e38260f
              # A key that goes away after ten minutes
              moonctl put maintenance/web on --ttl=10m
              # What the policies would say, and what their scripts would add
              moonctl put config/color blue --dry-run
              # Only if nobody has changed the key since revision 120
              moonctl put config/color blue --if-revision=120
              # Restore the value of revision 98
              moonctl put config/color --from-revision=98
              # A value that begins with a dash
              moonctl put -- offset -3
            """)

    @Argument(help: "The key.") var key: RawArgument
    @Argument(help: "The value. Without it, all of standard input is the value.") var value: RawArgument?
    @Argument(help: .ignored) var extra: [String] = []
    @Option(help: "Lease ID (in hexadecimal) to attach to the key.") var lease = "0"
    @Option(help: "Delete the key after this time: seconds, or a duration such as 10m.", transform: Self.seconds)
    var ttl: Int64?
    @Flag(help: "Update the key using its current lease.") var ignoreLease = false
    @Flag(help: "Update the key using its current value.") var ignoreValue = false
    @Flag(help: "Return the previous key-value pair before modification.") var prevKv = false
    @Option(
        help: ArgumentHelp("Put the value that the key had at this revision.", valueName: "revision"),
        transform: GoNumber.integer)
    var fromRevision: Int64?
    @OptionGroup var write: WriteOptions
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        var input = StandardInput()
        var request = try request {
            // A prompt for the password cannot use the input that the value has taken.
            defer { Terminal.attachInput() }
            return input.rest()
        }
        let session = try Session(
            self, printing: write.dryRun ? Moonraftpb_DryRunResponse.self : Etcdserverpb_PutResponse.self)
        if let fromRevision { request.value = try await value(at: fromRevision, session) }
        if let ttl {
            request.lease = try await session.perform { try await $0.leases.grant(ttl: .seconds(ttl)) }.rawValue
        }
        do {
            try await write.send(.requestPut(request), session)
        } catch {
            // After an unknown outcome, the key may exist and need its lease.
            if ttl != nil, error.hint == nil {
                try? await session.client.leases.revoke(LeaseID(rawValue: request.lease))
            }
            throw error
        }
    }

    private func value(at revision: Int64, _ session: Session) async throws(CommandError) -> Data {
        func read(at revision: Int64) async throws(CommandError) -> Etcdserverpb_RangeResponse {
            let range = Etcdserverpb_RangeRequest.with {
                $0.key = Data(key.bytes)
                $0.revision = revision
            }
            return try await session.call(.range, range)
        }
        let response: Etcdserverpb_RangeResponse
        do {
            response = try await read(at: revision)
        } catch {
            // A compaction keeps the version that was current at its revision, however old that version is.
            let request = Moonraftpb_HistoryRequest.with {
                $0.key = Data(key.bytes)
                $0.before = revision &+ 1
                $0.limit = 1
            }
            guard error.cause == .compacted,
                let history: Moonraftpb_HistoryResponse = try? await session.call(.history, request),
                !history.versions.isEmpty
            else { throw error }
            response = try await read(at: history.compactRevision)
        }
        guard let old = response.kvs.first else {
            throw CommandError(.error, "the key \(GoText.quote(key.bytes)) did not exist at revision \(revision)")
        }
        return old.value
    }

    private static func seconds(_ text: String) throws -> Int64 {
        if let number = Int64(text) { return number }
        let (seconds, fraction) = try GoDuration.parse(text).components
        return seconds + (fraction > 0 ? 1 : 0)
    }

    /// - Parameter input: reads the value if it is not an argument.
    func request(input: () -> [UInt8] = { [] }) throws(CommandError) -> Etcdserverpb_PutRequest {
        if let ttl, ttl <= 0 { throw .badArguments("--ttl must be positive") }
        if ttl != nil, write.dryRun { throw .badArguments("--ttl grants a lease, so it cannot be used with --dry-run") }
        if ttl != nil, lease != "0" || ignoreLease {
            throw .badArguments("--ttl cannot be used with --lease or --ignore-lease")
        }
        var request = Etcdserverpb_PutRequest()
        request.key = Data(key.bytes)
        request.ignoreValue = ignoreValue
        request.ignoreLease = ignoreLease
        request.prevKv = prevKv
        if let fromRevision {
            if fromRevision <= 0 { throw .badArguments("--from-revision must be positive") }
            if value != nil || ignoreValue { throw .badArguments("--from-revision takes the place of the value") }
        } else if ignoreValue {
            if value != nil { throw .badArguments("put command needs only 1 argument when 'ignore-value' is set") }
        } else if let value {
            request.value = Data(value.bytes)
        } else {
            request.value = Data(input())
            if request.value.isEmpty {
                throw .badArguments("put command needs 1 argument and input from stdin or 2 arguments")
            }
        }
        do throws(ValueError) {
            request.lease = try GoNumber.integer(lease, base: 16)
        } catch {
            throw .badArguments("bad lease ID (\(error.reason)), expecting ID in Hex")
        }
        return request
    }
}
