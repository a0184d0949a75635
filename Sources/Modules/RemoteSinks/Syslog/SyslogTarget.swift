import MoonraftHTTPClient
import MoonraftPluginRuntime
import MoonraftPluginSinks
import MoonraftText

/// A receiver of syslog messages (RFC 5424; docs/plugins/other-systems.md, `sink.open`).
struct SyslogTarget: RemoteSinkKind {
    enum Transport: Sendable, Equatable {
        case unix(path: String)
        case udp(host: String, port: Int)
        case tcp(host: String, port: Int, isSecure: Bool)
    }

    /// How messages are separated over TCP (RFC 6587).
    enum Framing: String, CaseIterable, Sendable {
        case octetCounting = "octet-counting"
        case newline
    }

    static let name = "syslog"
    static let selector = "syslog"
    static let optionTypes = """
        syslog: string, facility: string?, severity: string?, program: string?, max_message: integer?, framing: string?, \
        \(DeliveryOptions.optionTypes)
        """

    let transport: Transport
    let form: SinkFormat
    let maxLines = 1_000
    private(set) var framing = Framing.octetCounting
    private(set) var delivery = DeliveryOptions()

    init(_ table: LuaValue, _ context: any OptionContext) throws(HostError) {
        transport = try Self.transport(table["syslog"]?.string ?? "")
        var facility: Int64 = 16
        var severity: Int64 = 6
        var program = "moonraft"
        var maxBytes = SyslogFormat.standardBytes
        for pair in table.pairs ?? [] {
            switch pair.key.string {
            case Self.selector: break
            case "facility": facility = try pair.index(in: SyslogFormat.facilities)
            case "severity": severity = try pair.index(in: LineAttributes.severities)
            case "max_message": maxBytes = Int(try pair.integer(in: SyslogFormat.sizes))
            case "framing":
                guard case .tcp = transport else {
                    throw HostError("framing needs a server with tcp:// or tls://")
                }
                let all = Framing.allCases
                framing = all[Int(try pair.index(in: all.map(\.rawValue)))]
            case "program": program = try pair.string()
            default: try delivery.read(pair, context)
            }
        }
        let isLocal = if case .unix = transport { true } else { false }
        form = .custom(
            SyslogFormat(
                facility: facility, severity: severity, program: program, messageID: context.pluginID,
                isLocal: isLocal, maxBytes: maxBytes))
        let isSecure = if case .tcp(_, _, true) = transport { true } else { false }
        try delivery.finish(isSecure: isSecure, context)
    }

    private static func transport(_ text: String) throws(HostError) -> Transport {
        let wrong = HostError("syslog must be udp://HOST, tcp://HOST, tls://HOST, each with :PORT if needed, or a path")
        if text.hasPrefix("/") {
            // Longer paths do not fit into the address of a socket (unix(7)).
            guard text.utf8.count <= 107 else { throw wrong }
            return .unix(path: text)
        }
        let url = URLParts(text)
        let scheme = url.scheme
        guard ["udp", "tcp", "tls"].contains(scheme), url.tail.isEmpty else { throw wrong }
        do throws(HTTPURL.Problem) {
            let (host, port) = try HTTPURL.hostAndPort(url, defaultPort: scheme == "tls" ? 6514 : 514)
            return scheme == "udp"
                ? .udp(host: host, port: port) : .tcp(host: host, port: port, isSecure: scheme == "tls")
        } catch {
            throw HostError("the syslog address \(error.message)")
        }
    }

    var receiver: String {
        switch transport {
        case .unix(let path): path
        case .udp(let host, let port): "udp://" + URLParts.authority(host: host, port: port)
        case .tcp(let host, let port, let isSecure):
            (isSecure ? "tls://" : "tcp://") + URLParts.authority(host: host, port: port)
        }
    }

    func check() throws(SinkError) { if case .tcp = transport { _ = try Dialer.credentials(delivery) } }

    func transports(on network: SinkNetwork, format: (any BatchFormat)?) throws(SinkError) -> TransportFactory {
        guard case .tcp(let host, let port, let isSecure) = transport else {
            return { SyslogDatagrams(transport, on: network.loop, resolver: network.resolver) }
        }
        let dialer = try Dialer(on: network.loop, delivery, threads: network.threads, resolver: network.resolver)
        return { SyslogStream(host, port, isSecure: isSecure, framing, dialer) }
    }
}
