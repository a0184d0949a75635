import ArgumentParser
import FoundationEssentials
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
              # A value that begins with a dash
              moonctl put -- offset -3
            """)

    @Argument(help: "The key.") var key: RawArgument
    @Argument(help: "The value. Without it, all of standard input is the value.") var value: RawArgument?
    @Argument(help: .ignored) var extra: [String] = []
    @Option(help: "Lease ID (in hexadecimal) to attach to the key.") var lease = "0"
    @Flag(help: "Update the key using its current lease.") var ignoreLease = false
    @Flag(help: "Update the key using its current value.") var ignoreValue = false
    @Flag(help: "Return the previous key-value pair before modification.") var prevKv = false
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        var input = StandardInput()
        let request = try request { input.rest() }
        let session = try Session(self, printing: Etcdserverpb_PutResponse.self)
        let response: Etcdserverpb_PutResponse = try await session.call(.put, request)
        try session.print(response)
    }

    /// - Parameter input: reads the value if it is not an argument.
    func request(input: () -> [UInt8] = { [] }) throws(CommandError) -> Etcdserverpb_PutRequest {
        var request = Etcdserverpb_PutRequest()
        request.key = Data(key.bytes)
        request.ignoreValue = ignoreValue
        request.ignoreLease = ignoreLease
        request.prevKv = prevKv
        if ignoreValue {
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
