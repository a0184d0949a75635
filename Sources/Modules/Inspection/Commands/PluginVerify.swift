import ArgumentParser
import Moonraft
import MoonraftCommandKit
import MoonraftGoText
import MoonraftInspectionMessages
import MoonraftText

/// `plugin verify`: whether derived prefixes are right.
struct PluginVerify: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "verify", abstract: "Compares derived keys with what a rebuild would give.",
        discussion: """
            It writes nothing, and clients can go on writing. It fails if a key differs, if a prefix is not ready, or \
            if the rebuild reports a key, such as a duplicate or a value that it leaves out.

            EXAMPLES:
              # All indexes and totals
              moonctl plugin verify

              # Those of one plugin
              moonctl plugin verify by-city
            """)

    private static let defaultTimeout = Duration.seconds(600)

    @Argument(help: "The id of a binding. (default: all bindings)") var plugin: String?
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        let session = try Session(self, printing: nil)
        var request = Moonraftpb_ScanRequest()
        request.plugin = plugin ?? ""
        request.verifyDerived = true
        let response: Moonraftpb_ScanResponse = try await session.call(
            .scan, request, timeout: global.commandTimeout ?? Self.defaultTimeout)
        if response.verifiedPrefixes.isEmpty {
            throw CommandError(.error, "there is no derived prefix of an enforced plugin to verify")
        }
        for finding in response.findings { session.line("\(GoText.quote(finding.key)) \(Columns.line(finding.text))") }
        let prefixes = response.verifiedPrefixes.map { GoText.quote($0) }.joined(separator: ", ")
        session.line(
            "\(counted(response.scanned, "key")) below \(prefixes): \(counted(response.differences, "difference"))")
        if response.differences > 0 {
            throw CommandError(
                .error, nil,
                hint: "The hook and the job disagree. Correct the plugin, and the cluster rebuilds its keys.")
        }
        if !response.findings.isEmpty {
            throw CommandError(
                .error, "the rebuild reports the keys above",
                hint: "Correct or delete them. The plugin needs no change.")
        }
    }
}
