import Glibc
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

/// Writes syslog messages: as RFC 5424 for the network, and as syslog(3) does for a local socket. On their sockets,
/// rsyslog and journald do not parse RFC 5424.
final class SyslogFormat: LineFormat {
    package static let facilities = [
        "kern", "user", "mail", "daemon", "auth", "syslog", "lpr", "news", "uucp", "cron", "authpriv", "ftp", "ntp",
        "audit", "alert", "clock", "local0", "local1", "local2", "local3", "local4", "local5", "local6", "local7",
    ]

    /// The default size limit. Receivers should accept 8,192 bytes (RFC 5425), but rsyslog truncates messages after
    /// 8,096.
    package static let standardBytes = 8000
    package static let sizes = Int64(2 << 10)...Int64(LineLimit.bytes)
    /// The longest priority, version and time.
    private static let startBytes = "<191>1 2026-01-01T00:00:00.000000Z".utf8.count

    let facility: Int64
    package let severity: Int64
    private let isLocal: Bool
    /// The part of the header that follows the time.
    private let origin: String
    /// The longest line that fits into a message.
    package let room: Int

    /// - Parameter maxBytes: the limit for a message including its header.
    package init(facility: Int64, severity: Int64, program: String, messageID: String, isLocal: Bool, maxBytes: Int) {
        self.facility = facility
        self.severity = severity
        self.isLocal = isLocal
        var name = [CChar](repeating: 0, count: 256)
        let host = gethostname(&name, name.count - 1) == 0 ? String(nullTerminated: name) : ""
        origin =
            isLocal
            ? " \(Self.word(program, 48))[\(getpid())]: "
            : " \(Self.word(host, 255)) \(Self.word(program, 48)) \(getpid()) \(Self.word(messageID, 32)) - "
        room = maxBytes - Self.startBytes - origin.utf8.count
    }

    package func add(_ line: UnsafeRawBufferPointer, _ attributes: LineAttributes, to out: TextBuffer) {
        out.add(byte: UInt8(ascii: "<"))
        out.add(decimal: facility * 8 + (attributes.severity ?? severity))
        if isLocal {
            out.add(">")
            out.add(Self.localTime(attributes.time))
        } else {
            out.add(">1 ")
            Timestamp.append(microseconds: Int64(attributes.time * 1e6), to: out)
        }
        out.add(origin)
        out.add(line)
    }

    /// `Jan  2 15:04:05`. The server never sets a locale, so the month is in English.
    private static func localTime(_ seconds: Double) -> String {
        var time = time_t(seconds)
        var parts = tm()
        var text = [CChar](repeating: 0, count: 32)
        localtime_r(&time, &parts)
        _ = strftime(&text, text.count, "%b %e %H:%M:%S", &parts)
        return String(nullTerminated: text)
    }

    /// A part of the header: visible ASCII, `-` for none.
    private static func word(_ text: String, _ maximum: Int) -> String {
        let bytes = text.utf8.map { $0 > 0x20 && $0 < 0x7F ? $0 : UInt8(ascii: "_") }
        return bytes.isEmpty ? "-" : String(decoding: bytes.prefix(maximum), as: UTF8.self)
    }
}

extension String {
    fileprivate init(nullTerminated bytes: [CChar]) {
        self.init(decoding: bytes.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }
}
