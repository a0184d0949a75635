// Lines for the operator that must come when something changes, and must not flood the log.

import Logging
import MoonraftPluginRuntime
import Synchronization
import Testing

@testable import MoonraftAPI
@testable import MoonraftRPC

/// Keeps each line as its level and its fields.
private struct KeptLines: LogHandler {
    final class Lines: Sendable {
        let all = Mutex([String]())
    }

    let lines = Lines()
    var metadata: Logger.Metadata = [:]
    var logLevel = Logger.Level.info

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    func log(event: LogEvent) {
        let fields = (event.metadata ?? [:]).map { "\($0.key)=\($0.value)" }.sorted()
        lines.all.withLock { $0.append((["\(event.level)"] + fields).joined(separator: " ")) }
    }

    var logger: Logger { Logger(label: "test") { _ in self } }
    var written: [String] { lines.all.withLock { $0 } }
}

@Suite struct OperatorLogTests {
    private let none = PluginSet(environment: PluginEnvironment(configurationDirectory: "/", sinkDirectory: "/"))

    @Test func eachReasonForRejectingConnectionsHasOneLineAtATime() {
        let log = KeptLines()
        let rejections = ConnectionRefusals(log.logger)
        for (reason, text) in [(ConnectionRefusal.limit, ""), (.limit, ""), (.tls, "old"), (.tls, ""), (.limit, "")] {
            rejections.note(RefusedConnection(reason: reason, peer: PeerAddress(nil), message: text))
        }
        #expect(log.written == ["warning reason=limit remote=unknown", "warning detail=old reason=tls remote=unknown"])
    }

    @Test func otherPluginsOnAnotherMemberAreLoggedWhenTheyChange() {
        let log = KeptLines()
        let agreement = PluginAgreement(none, logger: log.logger)
        for plugins in [[], ["a mode=enforce"], ["a mode=enforce"], [], []] {
            agreement.received(plugins, from: 0xab, named: "m2")
            agreement.changed(none)
        }
        #expect(log.written == ["warning differences=a: only there member=ab name=m2", "info member=ab name=m2"])
        #expect(agreement.summary == nil)
    }

    @Test func aSummaryNamesEightPluginsOfEachMemberAndCountsTheRest() {
        let agreement = PluginAgreement(none, logger: KeptLines().logger)
        agreement.received((0..<9).map { "p\($0) mode=enforce" }, from: 2, named: "m2")
        agreement.received((0..<8).map { "p\($0) mode=enforce" }, from: 1, named: "m1")
        let eight = (0..<8).map { "p\($0): only there" }.joined(separator: "; ")
        #expect(agreement.summary == "member m1 (1): \(eight) | member m2 (2): \(eight); and 1 more")
    }
}
