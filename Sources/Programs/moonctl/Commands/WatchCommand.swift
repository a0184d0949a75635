import ArgumentParser
import FoundationEssentials
import MoonraftRPC
import MoonraftWire

/// `watch`: prints events as they arrive, or runs a program for each one, until the server ends the watch.
///
/// After a lost connection it reconnects and continues after the last printed revision.
struct WatchCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "watch", abstract: "Watches events on keys or prefixes.",
        discussion: """
            EXAMPLES:
              # Every change below config/
              moonctl watch --prefix config/
              # Also those since revision 120
              moonctl watch --prefix config/ --rev=120
              # Run a program for each
              moonctl watch config/color -- systemctl reload nginx
            """)

    @Argument(help: "The key, the prefix, or the first key of the range.") var key: RawArgument?
    @Argument(help: "The first key after the range.") var rangeEnd: RawArgument?
    @Argument(parsing: .postTerminator, help: "A program to run for each event.") var program: [RawArgument] = []
    @Flag(help: "Watch all keys with this prefix.") var prefix = false
    @Flag(help: "Get the previous key-value pair before the event happens.") var prevKv = false
    @Flag(help: "Get periodic watch progress notifications from the server.") var progressNotify = false
    @Option(help: "Revision to start watching.", transform: GoNumber.integer) var rev: Int64 = 0
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        let words = try keys()
        if prefix, words.count > 1 {
            throw .badArguments("`range_end` and `--prefix` are mutually exclusive")
        }
        let span = try KeySpan(words, prefix: prefix, fromKey: false)
        var request = Etcdserverpb_WatchCreateRequest()
        request.key = span.key
        request.rangeEnd = span.end
        request.startRevision = rev
        request.prevKv = prevKv
        request.progressNotify = progressNotify
        let session = try Session(self, printing: Etcdserverpb_WatchResponse.self)
        try await session.authenticate()
        var watch = Watch(request: request, program: program.map(\.bytes), session: session)
        try await watch.follow()
    }

    /// The key and the range end, from the arguments or the environment.
    private func keys() throws(CommandError) -> [[UInt8]] {
        let start = Self.variable("WATCH_KEY")
        let end = Self.variable("WATCH_RANGE_END")
        if let start {
            if key != nil { throw .badArguments("bad number of arguments (found conflicting environment key)") }
            return [start, end].compactMap { $0.map { Array($0.utf8) } }
        }
        if let end {
            throw .badArguments("ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END=\(GoText.quote(end))")
        }
        if key == nil { throw .badArguments("bad number of arguments") }
        return [key, rangeEnd].compactMap { $0?.bytes }
    }

    private static func variable(_ name: String) -> String? {
        environment("MOONCTL_" + name) ?? environment("ETCDCTL_" + name)
    }
}

/// One watch. It may use several connections, one after the other.
private struct Watch {
    private enum End: Error {
        /// The stream broke. The watch can continue on another one.
        case lost
        case failed(CommandError)
    }

    private static let reconnectPause = Duration.milliseconds(100)
    private static let metadata = [("hasleader", "true")]

    var request: Etcdserverpb_WatchCreateRequest
    let program: [[UInt8]]
    let session: Session

    /// Never returns without an error, because a watch only ends with one.
    mutating func follow() async throws(CommandError) {
        while true {
            let stream: BlockingStream
            do throws(RPCStatus) {
                var hasWarned = false
                stream = try await session.client.stream(.watch, metadata: Self.metadata) { reason in
                    if !hasWarned { session.warn("Warning: no connection to \(reason)") }
                    hasWarned = true
                }
                var message = Etcdserverpb_WatchRequest()
                message.createRequest = request
                stream.send(try ClusterClient.encode(message))
            } catch {
                throw canceled(error.clientText)
            }
            do throws(End) {
                try receive(stream)
            } catch {
                if case .failed(let error) = error { throw error }
            }
            session.client.drop()
            try? await Task.sleep(for: Self.reconnectPause)
        }
    }

    private mutating func receive(_ stream: BlockingStream) throws(End) {
        while true {
            switch stream.receive() {
            case .timedOut: continue
            case .closed(let status, _):
                if session.client.forgetToken(rejectedWith: status.message) { throw .lost }
                session.client.moveOn(ifTurnedAwayWith: status)
                switch status.code {
                case .unavailable, .internal, .ok: throw .lost
                default: throw .failed(canceled(status.clientText))
                }
            case .message(let bytes):
                try take(bytes)
            }
        }
    }

    private mutating func take(_ bytes: [UInt8]) throws(End) {
        let response: Etcdserverpb_WatchResponse
        do throws(RPCStatus) {
            response = try ClusterClient.decode(bytes)
        } catch {
            throw .failed(canceled(error.clientText))
        }
        if response.canceled, session.client.forgetToken(rejectedWith: response.cancelReason) { throw .lost }
        do throws(CommandError) {
            try show(response)
        } catch {
            throw .failed(error)
        }
    }

    private mutating func show(_ response: Etcdserverpb_WatchResponse) throws(CommandError) {
        if response.created && !response.canceled {
            session.client.tokenWasAccepted()
            // From here on no event may be missed, even if the connection breaks.
            if request.startRevision <= 0 { request.startRevision = next(response.header.revision) }
            return
        }
        if response.canceled {
            session.warn("watch was canceled (\(Self.reason(response)))")
            try session.print(response)
            throw CommandError(.interrupted, "watch is canceled by the server")
        }
        if response.events.isEmpty {
            if response.header.revision == 0 { return }
            if !session.options.format.isReadable { session.line("progress notify: \(response.header.revision)") }
            request.startRevision = max(request.startRevision, next(response.header.revision))
        }
        try session.print(response)
        for event in response.events {
            try execute(event, revision: response.header.revision)
            request.startRevision = max(request.startRevision, next(event.kv.modRevision))
        }
    }

    private func next(_ revision: Int64) -> Int64 { revision == .max ? revision : revision + 1 }

    private func canceled(_ reason: String) -> CommandError {
        session.warn("watch was canceled (\(reason))")
        return CommandError(.interrupted, "watch is canceled by the server")
    }

    private static func reason(_ response: Etcdserverpb_WatchResponse) -> String {
        if response.compactRevision != 0 {
            return "etcdserver: mvcc: required revision has been compacted"
        }
        if response.cancelReason.isEmpty {
            return "etcdserver: mvcc: required revision is a future revision"
        }
        // If the watch was rejected before it began, the message is only the server's reason.
        if response.created { return response.cancelReason }
        return RPCStatus(.failedPrecondition, response.cancelReason).clientText
    }

    private func execute(_ event: Mvccpb_Event, revision: Int64) throws(CommandError) {
        if program.isEmpty { return }
        let variables = [
            "ETCD_WATCH_REVISION=\(revision)",
            "ETCD_WATCH_EVENT_TYPE=\(GoText.quote(event.type.text))",
            "ETCD_WATCH_KEY=\(GoText.quote(event.kv.key))",
            "ETCD_WATCH_VALUE=\(GoText.quote(event.kv.value))",
        ]
        if let failure = ChildProcess.run(program, adding: variables) {
            let words = program.map { GoText.quote($0) }.joined(separator: " ")
            session.warn("command [\(words)] error (\(failure.reason))")
            throw CommandError(.error, nil)
        }
    }
}
