import MoonraftAPI
import MoonraftBase
import MoonraftMetrics
import MoonraftModuleKit
import MoonraftPluginHost
import MoonraftPluginRuntime
import MoonraftRemoteSinksMessages
import MoonraftWire

extension Method {
    package static let sinkStatus = sinks("Status", .sinkList)
    package static let sinkTest = sinks("Test", .sinkTest)
    package static let sinkDeadLetters = sinks("DeadLetters", .sinkList)
    package static let sinkReplay = sinks("Replay", .sinkReplay)

    private static func sinks(_ name: String, _ auditKind: RPCKind) -> Method {
        Method(
            MethodDefinition(
                "moonraftpb.Sinks", name, traits: [.asksAllMembers, .isServedWithoutLeader], auditKind: auditKind,
                subject: .firstField))
    }
}

/// Sinks that send to other systems, and the service Sinks, which shows and steers them on all members.
package final class RemoteSinksModule: Module {
    private typealias Query = MemberQuery<Moonraftpb_SinkRequest, Moonraftpb_MemberSinks>

    private static let status = Query("sink status")
    private static let test = Query("sink test")
    private static let deadLetters = Query("sink dead letters")
    private static let replay = Query("sink replay")
    /// A request has only names.
    private static let maxRequestBytes = 4 << 10

    private let member: MemberHandle
    /// Nil without a host for plugins.
    private let sinks: OutboundSinks?

    package static func extendPlugins(_ extensions: inout PluginExtensions) {
        extensions.sinkProviders.append(OutboundSinks.self)
    }

    package init(_ member: MemberHandle) {
        self.member = member
        sinks = member.plugins?.sinkProviders.compactMap { $0 as? OutboundSinks }.first
    }

    package var routes: [MethodRoute] {
        [
            .unary(.sinkStatus) { [self] in ask(Self.status, try Self.decode($1, needsSink: false), $0) },
            .unary(.sinkTest) { [self] in ask(Self.test, try Self.decode($1, needsSink: true), $0) },
            .unary(.sinkDeadLetters) { [self] request, message in
                let wanted = try Self.decode(message, needsSink: false)
                request.trail?.describe(nil, [("dead_letters", .boolean(true))])
                ask(Self.deadLetters, wanted, request)
            },
            .unary(.sinkReplay) { [self] request, message in
                let wanted = try Self.decode(message, needsSink: true)
                if !wanted.from.isEmpty { request.trail?.describe(nil, [("from", .string(wanted.from))]) }
                ask(Self.replay, wanted, request)
            },
        ]
    }

    package var queries: [QueryHandler] {
        [
            handler(Self.status) { $0.status() },
            handler(Self.test) { $0.test() },
            handler(Self.deadLetters) { $0.deadLetters() },
            handler(Self.replay, ifLate: "it is still queueing the records, and continues") { $0.replay() },
        ]
    }

    package func writeMetrics(to out: inout Exposition) {
        // Also without plugins, because the last one may have left an outbox.
        if let orphans = sinks?.orphans, !orphans.isEmpty {
            out.write(.pluginSinkOrphaned, orphans) {
                ([("plugin", $0.plugin), ("sink", $0.name)], 1)
            }
        }
        guard let set = member.plugins?.holder.current, !set.isEmpty else { return }
        for family in set.sinkMetricFamilies() { out.write(family) }
    }

    private static func decode(_ message: UnsafeRawBufferPointer, needsSink: Bool) throws -> Moonraftpb_SinkRequest {
        guard message.count <= maxRequestBytes else { throw RPCStatus.requestTooLarge }
        let wanted: Moonraftpb_SinkRequest = try decodeMessage(message)
        let hasValidNames = [wanted.sink, wanted.from].allSatisfy { $0.isEmpty || SinkID($0) != nil }
        if !hasValidNames || needsSink && wanted.sink.isEmpty {
            throw RPCStatus(.invalidArgument, "moonraft: a sink is named PLUGIN/NAME, such as audit-log/webhook")
        }
        return wanted
    }

    private func ask(_ query: Query, _ wanted: Moonraftpb_SinkRequest, _ request: Request) {
        member.ask(query, wanted, for: request) { all in
            let selected = all.filter { wanted.selects(member: $0.name) }
            guard !selected.isEmpty else {
                let names = all.map(\.name).sorted().joined(separator: ", ")
                return request.reject(RPCStatus(.notFound, "moonraft: there is no such member; there are \(names)"))
            }
            var response = Moonraftpb_SinkResponse()
            response.header = request.context.generatedHeader()
            response.sinks = all.flatMap { $0.value?.sinks ?? [] }
                .sorted { ($0.sink, $0.member) < ($1.sink, $1.member) }
            for member in selected {
                let problem = member.value?.problem ?? member.problem
                if problem.isEmpty { continue }
                response.problems.append(
                    .with {
                        $0.member = member.name
                        $0.message = problem
                    })
            }
            if response.sinks.isEmpty, response.problems.isEmpty, !wanted.sink.isEmpty {
                let name = wanted.from.isEmpty ? wanted.sink : wanted.from
                return request.reject(RPCStatus(.notFound, "moonraft: there is no sink \(name)"))
            }
            request.respond(response.encoded)
        }
    }

    private func handler(
        _ query: Query, ifLate problem: String = "the files of its sinks cannot be read in time",
        _ work: @escaping @Sendable (SinkReporter) -> Moonraftpb_MemberSinks
    ) -> QueryHandler {
        query.handler(ifLate: problem) { [sinks, name = member.status.name] request in
            guard let sinks, request.selects(member: name) else { return .init() }
            return work(SinkReporter(sinks: sinks, member: name, request: request))
        }
    }
}

extension Metric {
    static let pluginSinkOrphaned = gauge(
        "moonraft_plugin_sink_orphaned", "1 for an outbox with records that no sink sends.")
}
