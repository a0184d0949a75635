// HTTP on the client port: /health, /livez, /readyz, /version, /metrics, /plugins, /v3 for the JSON gateway, and the pages of modules.

import MoonraftBase
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftNode
import MoonraftRPC
import MoonraftText
import NIOCore

/// The HTTP side of one event loop.
final class HTTPEndpoints {
    private let context: LoopContext
    private let gate: PolicyGate?
    private let metrics: MetricsPage

    private let gateway: Gateway?
    private let sources: MetricsCollector

    init(
        _ path: RequestPath, gateway: Gateway?, metrics: MetricsPage, sources: MetricsCollector
    ) {
        context = path.context
        gate = path.gate
        self.gateway = gateway
        self.metrics = metrics
        self.sources = sources
    }

    func handle(_ request: HTTPRequest, _ loop: ServerLoop, _ responder: HTTPResponder) {
        let page = HTTPPage(request, directories: gateway?.directories ?? [])
        if context.options.http.admit(request, to: page, responder) { serve(page, request, loop, responder) }
    }

    /// Serves the listeners that are only for monitoring.
    func handleMonitoring(_ request: HTTPRequest, _ loop: ServerLoop, _ responder: HTTPResponder) {
        let page = HTTPPage(request, directories: [])
        serve(page.isForMonitoring ? page : .unknown, request, loop, responder)
    }

    private func serve(_ page: HTTPPage, _ request: HTTPRequest, _ loop: ServerLoop, _ responder: HTTPResponder) {
        switch page {
        case .gateway(let route):
            guard context.options.http.hasGateway, let gateway else {
                return missing("the JSON gateway is switched off; see clients.json-gateway", responder)
            }
            gateway.serve(route, request, loop, responder)
        case .health: onlyGet(request, responder) { health(request, $0) }
        case .livez(let check): onlyGet(request, responder) { checks(.livez, check, request, $0) }
        case .readyz(let check): onlyGet(request, responder) { checks(.readyz, check, request, $0) }
        case .version: onlyGet(request, responder) { version($0) }
        case .metrics: onlyGet(request, responder) { metrics.serve(request, $0) }
        case .plugins: onlyGet(request, responder) { gateway?.servePage(.pluginStatus, request, loop, $0) }
        case .pluginReload:
            guard request.method == "POST" else { return text(responder, 405, "Method Not Allowed\n") }
            // A web page can make a browser send a plain form, but not this header.
            guard request.header("content-type")?.hasPrefix("application/json") == true else {
                return text(responder, 415, "content-type must be application/json\n")
            }
            gateway?.servePage(.pluginReload, request, loop, responder)
        case .added(let name, let file): gateway?.directories.first { $0.name == name }?.serve(file, request, responder)
        case .v2: missing("etcd's v2 API is not in this version; use the v3 API", responder)
        case .unknown: text(responder, 404, "404 page not found\n")
        }
    }

    /// Clients show the error message to their users, so it says what is missing. After a plain 404, users would
    /// suspect a wrong address. Status, format and code (12, Unimplemented) are those that etcd's gateway uses for a
    /// method that is not served.
    private func missing(_ what: String, _ responder: HTTPResponder) {
        let text = "moonraft: \(what)"
        json(responder, 501, "{\"error\":\"\(text)\",\"message\":\"\(text)\",\"code\":12}")
    }

    private func json(_ responder: HTTPResponder, _ status: Int, _ body: String) {
        responder.respond(
            status, headers: [("Content-Type", "application/json")], body: Array(body.utf8))
    }

    private func onlyGet(
        _ request: HTTPRequest, _ responder: HTTPResponder, _ body: (HTTPResponder) -> Void
    ) {
        if request.method == "GET" { return body(responder) }
        responder.respond(
            405,
            headers: [
                ("Allow", "GET"), ("Content-Type", "text/plain; charset=utf-8"),
                ("X-Content-Type-Options", "nosniff"),
            ],
            body: Array("Method Not Allowed\n".utf8))
    }

    private func text(_ responder: HTTPResponder, _ status: Int, _ text: String) {
        responder.respond(
            status,
            headers: [
                ("Content-Type", "text/plain; charset=utf-8"),
                ("X-Content-Type-Options", "nosniff"),
            ], body: Array(text.utf8))
    }

    // MARK: /health

    private func health(_ request: HTTPRequest, _ responder: HTTPResponder) {
        let query = QueryItems(request.query)
        let excluded = query.all("exclude")
        let status = context.node.status
        if status.hasNoSpaceAlarm && !excluded.contains("NOSPACE") {
            return respondToHealthCheck(responder, reason: "ALARM NOSPACE")
        }
        if status.hasCorruptAlarm && !excluded.contains("CORRUPT") {
            return respondToHealthCheck(responder, reason: "ALARM CORRUPT")
        }
        if query.first("serializable") == "true" {
            return respondToHealthCheck(responder, reason: readLocally())
        }
        if status.serving == .repairing { return respondToHealthCheck(responder, reason: "REPAIRING") }
        if let unhealthyReason { return respondToHealthCheck(responder, reason: unhealthyReason) }
        if status.isDamaged.load(ordering: .relaxed) && !excluded.contains("CORRUPT") {
            return respondToHealthCheck(responder, reason: "DATABASE DAMAGED")
        }
        if context.node.volume.roomBytes.load(ordering: .relaxed) == 0 && !excluded.contains("NOSPACE") {
            return respondToHealthCheck(responder, reason: "DISK FULL")
        }
        if status.isStalled { return respondToHealthCheck(responder, reason: "DISK STALLED") }
        if !status.hasLeader { return respondToHealthCheck(responder, reason: "RAFT NO LEADER") }
        confirmRead { [self] error in
            respondToHealthCheck(responder, reason: error.map { "RANGE ERROR:\($0)" } ?? readLocally())
        }
    }

    /// Reads a key as a client would. Returns an error message, which is empty on success.
    private func readLocally() -> String {
        var unused = ByteWriter(capacity: 64)
        let key: [UInt8] = [0x61]
        return key.withUnsafeBytes { key in
            let empty = UnsafeRawBufferPointer(start: nil, count: 0)
            do throws(MVCCError) {
                _ = try context.node.store.range(
                    RangeQuery(key: key, rangeEnd: empty), reader: context.reader, into: &unused)
                return ""
            } catch .sealed, .corruptRecord {
                // The member is healthy during an import from etcd. A restart would not help against damage.
                return ""
            } catch {
                return "RANGE ERROR:\(RPCStatus(error).message)"
            }
        }
    }

    /// Calls `body` with nil if a linearizable read is possible, otherwise with an error message.
    private func confirmRead(_ body: @escaping (String?) -> Void) {
        if let unhealthyReason { return body(unhealthyReason) }
        // A member that has lost its quorum says so at once, and names the way out.
        if let advice = context.status.availability.advice.withLock({ $0 }), !context.status.hasLeader {
            return body("\(RPCStatus.noLeader.message); \(advice)")
        }
        if context.isReadable(serializable: false) { return body(nil) }
        context.whenReadIndexIsApplied { body($0.map { RPCStatus($0).message }) }
    }

    /// Why this member is not ready for clients, and what an operator can do; nil if it is.
    private var unhealthyReason: String? {
        let serving = context.status.serving
        guard !serving.isReady, let status = RPCStatus(serving) else { return nil }
        return context.status.availability.advice.withLock { $0 }.map { "\(status.message); \($0)" } ?? status.message
    }

    private func respondToHealthCheck(_ responder: HTTPResponder, reason: String) {
        let isHealthy = reason.isEmpty
        context.sharedCounters.health(isHealthy: isHealthy)
        let body = "{\"health\":\"\(isHealthy)\",\"reason\":\(reason.quotedForJSON)}"
        responder.respond(
            isHealthy ? 200 : 503, headers: [("Content-Type", "text/plain; charset=utf-8")],
            body: Array(body.utf8))
    }

    // MARK: /livez, /readyz

    private enum Probe {
        case livez, readyz

        var checks: [String] {
            switch self {
            case .livez: ["serializable_read"]
            case .readyz:
                ["data_corruption", "serializable_read", "linearizable_read", "non_learner"]
            }
        }

        var name: String { self == .livez ? "livez" : "readyz" }
    }

    /// This check reports members with different plugins but never fails. Otherwise all members would fail it during a
    /// rolling update.
    private static let agreementCheck = "plugin_agreement"
    private static let readCheck = "linearizable_read"

    private func checks(
        _ probe: Probe, _ single: String?, _ request: HTTPRequest, _ responder: HTTPResponder
    ) {
        let query = QueryItems(request.query)
        let excluded = Set(query.all("exclude"))
        let isVerbose = query.contains("verbose")
        func respond(linearizable: String?) {
            // The read may have applied the entry that activates the first plugin, so the list is made after it.
            let names = checkNames(probe).filter { single == nil || $0 == single }
            if names.isEmpty { return text(responder, 404, "404 page not found\n") }
            var lines = ""
            var failed = false
            for name in names where !excluded.contains(name) {
                if name == Self.agreementCheck, let differences = context.sharedCounters.agreement.summary {
                    lines += "[!]\(name): \(differences)\n"
                    continue
                }
                let error = name == Self.readCheck ? linearizable : localProblem(name)
                context.sharedCounters.check(probe.name, name, isOK: error == nil)
                if let error {
                    failed = true
                    lines += "[-]\(name) failed: \(error)\n"
                } else {
                    lines += "[+]\(name) ok\n"
                }
                if name == "plugins", let gate { lines += gate.statusLines }
            }
            if failed { return text(responder, 503, lines) }
            text(responder, 200, isVerbose ? lines + "ok\n" : "ok\n")
        }
        if probe == .readyz, single == nil || single == Self.readCheck, !excluded.contains(Self.readCheck) {
            confirmRead { respond(linearizable: $0) }
        } else {
            respond(linearizable: nil)
        }
    }

    private func checkNames(_ probe: Probe) -> [String] {
        var names = probe.checks
        guard probe == .readyz else { return names }
        let hasPlugins = gate?.isInUse == true
        if hasPlugins { names.append("plugins") }
        if hasPlugins || context.sharedCounters.agreement.summary != nil { names.append(Self.agreementCheck) }
        if sources.readinessProblem != nil { names.append("modules") }
        return names
    }

    /// Why a check that needs no other member fails; nil if it passes.
    private func localProblem(_ name: String) -> String? {
        switch name {
        case "data_corruption": corruption
        case "serializable_read": readLocally().isEmpty ? nil : readLocally()
        case "non_learner": context.isLearner ? "not supported for learner" : nil
        case "plugins": gate?.readinessProblem
        case "modules": sources.readinessProblem
        default: nil
        }
    }

    /// Why the data cannot be trusted; nil when it can.
    private var corruption: String? {
        if context.status.serving == .repairing { return "the database is damaged, and this member is repairing it" }
        if context.status.isDamaged.load(ordering: .relaxed) { return "the database is damaged; see the log" }
        return context.status.hasCorruptAlarm ? "alarm activated: CORRUPT" : nil
    }

    // MARK: /version

    private func version(_ responder: HTTPResponder) {
        json(responder, 200, ProductVersion.json)
    }
}

// The query of an HTTP request.

/// Query items such as `a=1&b&a=2`, percent-decoded.
struct QueryItems {
    private var items: [(name: String, value: String)] = []

    init(_ query: Substring) {
        for part in query.split(separator: "&") {
            let pair = part.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            guard let name = pair.first else { continue }
            items.append((Self.decode(name), pair.count > 1 ? Self.decode(pair[1]) : ""))
        }
    }

    func contains(_ name: String) -> Bool { items.contains { $0.name == name } }
    func first(_ name: String) -> String? { items.first { $0.name == name }?.value }
    func all(_ name: String) -> [String] { items.filter { $0.name == name }.map(\.value) }

    private static func decode(_ text: Substring) -> String { Percent.decode(Array(text.utf8), plusIsSpace: true) }
}
