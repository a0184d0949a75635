import Glibc
import NIOCore
import NIOPosix

/// Sends each message as one datagram, over UDP (RFC 5426) or to a Unix socket such as `/dev/log`. Confined to its
/// event loop.
///
/// UDP has no acknowledgements, so lost datagrams are not resent.
///
/// Unchecked: it is Sendable only so that closures can carry it to that loop.
final class SyslogDatagrams: ExportTransport, @unchecked Sendable {
    /// How long to wait when the socket's buffer is full.
    private static let pause = 0.005
    private static let flags = Int32(MSG_DONTWAIT) | Int32(MSG_NOSIGNAL)

    private let transport: SyslogTarget.Transport
    private let loop: any EventLoop
    private var socket: Int32 = -1
    /// How often the connection was closed.
    private var closings = 0

    init(_ transport: SyslogTarget.Transport, on loop: any EventLoop) {
        self.transport = transport
        self.loop = loop
    }

    deinit { if socket >= 0 { Glibc.close(socket) } }

    func close() {
        closings += 1
        disconnect()
    }

    private func disconnect() {
        if socket >= 0 { Glibc.close(socket) }
        socket = -1
    }

    func send(_ batch: ExportBatch, _ done: @escaping (ExportOutcome) -> Void) {
        if socket >= 0 { return done(write(batch)) }
        let number = closings
        // Resolving a host name can take seconds, so it must not run on an event loop.
        let opened = NIOThreadPool.singleton.runIfActive(eventLoop: loop) { [transport] in Self.open(transport) }
        opened.assumeIsolated().whenComplete { [self] result in
            switch result {
            case .success(.success(let socket)):
                if number != closings { return _ = Glibc.close(socket) }
                self.socket = socket
                done(write(batch))
            case .success(.failure(let error)): done(.failed(error.message, after: nil))
            case .failure(let error): done(.failed("\(error)", after: nil))
            }
        }
    }

    private func write(_ batch: ExportBatch) -> ExportOutcome {
        var sent = 0
        var code: Int32 = 0
        batch.forEach { line in
            guard code == 0 else { return }
            while Glibc.send(socket, line.baseAddress, line.count, Self.flags) < 0 {
                if errno == EINTR { continue }
                code = errno
                return
            }
            sent += 1
        }
        if sent > 0 { return .received(sent) }
        switch code {
        case EAGAIN, ENOBUFS: return .busy(Self.pause)
        case EMSGSIZE: return .rejected("the message is too long for a datagram")
        default:
            disconnect()
            return .failed(String(cString: strerror(code)), after: nil)
        }
    }

    /// A socket that is connected to the server.
    private static func open(_ transport: SyslogTarget.Transport) -> Result<Int32, SinkError> {
        do {
            let address: SocketAddress
            switch transport {
            case .unix(let path): address = try SocketAddress(unixDomainSocketPath: path)
            case .udp(let host, let port), .tcp(let host, let port, _):
                address = try SocketAddress.makeAddressResolvingHost(host, port: port)
            }
            let family: Int32
            switch address {
            case .v4: family = AF_INET
            case .v6: family = AF_INET6
            case .unixDomainSocket: family = AF_UNIX
            }
            let socket = Glibc.socket(family, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
            guard socket >= 0 else { return .failure(SinkError(String(cString: strerror(errno)))) }
            let status = address.withSockAddr { connect(socket, $0, socklen_t($1)) }
            guard status == 0 else {
                let reason = String(cString: strerror(errno))
                Glibc.close(socket)
                return .failure(SinkError(reason))
            }
            return .success(socket)
        } catch {
            return .failure(SinkError("the host is unknown: \(error)"))
        }
    }
}
