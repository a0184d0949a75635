import ArgumentParser
import Moonraft
import MoonraftWire

/// `compaction`: deletes the history before a revision.
struct CompactionCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "compaction", abstract: "Compacts the event history.",
        discussion: """
            EXAMPLES:
              # Delete the history before revision 5000, and wait until it is gone
              moonctl compaction --physical 5000
            """)
    static let isDangerous = true

    @Argument(help: "The oldest revision to keep.") var revision: String
    @Flag(help: "Wait for compaction to physically remove all old revisions.") var physical = false
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        var request = Etcdserverpb_CompactionRequest()
        request.physical = physical
        do throws(ValueError) {
            request.revision = try GoNumber.integer(revision, base: 10)
        } catch {
            throw CommandError(.error, error.reason)
        }
        let session = try Session(self, printing: nil)
        let _: Etcdserverpb_CompactionResponse = try await session.call(.compact, request)
        session.line("compacted revision \(request.revision)")
    }
}
