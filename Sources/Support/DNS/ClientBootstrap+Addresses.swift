import Glibc
import NIOCore
import NIOPosix

extension ClientBootstrap {
    /// Connects to the first of a host's addresses that accepts (RFC 8305). The connect timeout covers only this.
    ///
    /// The future fails with a ``SocketFailure``.
    package func connect(
        host: String, port: Int, at addresses: [SocketAddress], on loop: any EventLoop
    ) -> EventLoopFuture<any Channel> {
        resolver(KnownAddresses(addresses: addresses, loop: loop)).connect(host: host, port: port)
            .flatMapErrorThrowing { throw SocketFailure($0) }
    }
}

private struct KnownAddresses: Resolver, Sendable {
    let addresses: [SocketAddress]
    let loop: any EventLoop

    func initiateAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        loop.makeSucceededFuture(addresses.filter { $0.protocol == .inet })
    }

    func initiateAAAAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        loop.makeSucceededFuture(addresses.filter { $0.protocol == .inet6 })
    }

    func cancelQueries() {}
}

/// Why a connection has failed, in words for an operator. NIO's own descriptions name its types and system calls.
package struct SocketFailure: Error, CustomStringConvertible {
    package let description: String

    package init(_ error: any Error) {
        description =
            switch error {
            case let error as NIOConnectionError where !error.connectionErrors.isEmpty: Self.attempts(of: error)
            case let error as IOError: String(cString: strerror(error.errnoCode))
            case ChannelError.connectTimeout: "no connection in time"
            case ChannelError.eof, ChannelError.ioOnClosedChannel, ChannelError.alreadyClosed, ChannelError.inputClosed,
                ChannelError.outputClosed:
                "the connection was closed"
            default: "\(error)"
            }
    }

    /// Shows the addresses behind a host name, because a stale DNS record can be the cause.
    private static func attempts(of error: NIOConnectionError) -> String {
        error.connectionErrors.map { attempt in
            let reason = SocketFailure(attempt.error).description
            guard let address = attempt.target.ipAddress, address != error.host else { return reason }
            return "\(reason) at \(address)"
        }.joined(separator: ", ")
    }
}
