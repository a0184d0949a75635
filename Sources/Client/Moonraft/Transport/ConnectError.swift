import NIOCore
import NIOPosix

/// Why a connection to one endpoint failed.
package struct ConnectError: Error, Sendable, CustomStringConvertible {
    package let description: String
    /// Whether TLS is the reason, so that waiting does not help.
    let isTLS: Bool

    package init(_ description: String, isTLS: Bool = false) {
        self.description = description
        self.isTLS = isTLS
    }

    /// Describes an error of NIO for people.
    package init(_ error: any Error) {
        switch error {
        case let error as ConnectError: self = error
        case let error as IOError:
            // The description is `call(arguments): Connection refused) (errno: 111)`.
            let text = "\(error)".split(separator: " (errno").first?.split(separator: ": ").last ?? "\(error)"
            self.init(String(text.hasSuffix(")") ? text.dropLast() : text))
        case let all as NIOConnectionError:
            self = all.connectionErrors.first.map { ConnectError($0.error) } ?? .init("cannot resolve \(all.host)")
        case ChannelError.connectTimeout: self.init("the connection timed out")
        default: self.init("\(error)")
        }
    }

    package func at(_ endpoint: Endpoint) -> ConnectError { ConnectError("\(endpoint): \(description)", isTLS: isTLS) }
}
