import FoundationEssentials
import Glibc
import MoonraftPeering
import MoonraftRPC
import MoonraftSettings
import MoonraftText
import NIOCore

/// Opens the listeners of a setting.
enum Listeners {
    /// - Parameter bind: binds one host and port.
    /// - Throws: what failed, with the address and the flag, variable or line of the file that set it.
    private static func start(
        on key: String, _ urls: [EndpointURL], of loaded: LoadedConfiguration,
        bind: (_ host: String, _ port: Int) throws -> Void
    ) throws {
        for url in EndpointURL.listeners(urls) {
            do {
                do {
                    try bind(url.bindHost, url.port)
                } catch let error as IOError where url.isUnspecified && isWithoutIPv6(error) {
                    try bind("0.0.0.0", url.port)
                }
            } catch {
                throw loaded.failure(key, "cannot listen on \(url): \(reason(error))")
            }
        }
    }

    /// Opens the listeners of a server for clients, on TCP and Unix sockets, with TLS and without.
    static func serve(
        on key: String, _ urls: [EndpointURL], of loaded: LoadedConfiguration, _ server: RPCServer, _ tls: ClientTLS?
    ) throws {
        for url in EndpointURL.listeners(urls) {
            precondition(!url.isSecure || tls != nil, "no certificates for \(url)")
            let transport = url.isSecure ? tls?.transport : nil
            if url.isUnixSocket {
                do {
                    try server.bind(unixPath: url.path, transport: transport)
                } catch {
                    throw loaded.failure(key, "cannot listen on \(url): \(error)")
                }
            } else {
                try start(on: key, [url], of: loaded) { host, port in
                    try server.bind(host: host, port: port, transport: transport)
                }
            }
        }
    }

    static func servePeers(of loaded: LoadedConfiguration, _ transport: PeerTransport) throws {
        for url in EndpointURL.listeners(loaded.configuration.peers.listen) {
            try start(on: "peers.listen", [url], of: loaded) { host, port in
                try transport.listen(on: [(host: host, port: port, isSecure: url.isSecure)])
            }
        }
    }

    /// Opens `clients.admin-socket`, if it is set.
    static func serveAdminSocket(of loaded: LoadedConfiguration, _ server: RPCServer) throws {
        let path = loaded.configuration.clients.adminSocket
        if path.isEmpty { return }
        do {
            try server.bind(adminSocket: path)
        } catch {
            let reason =
                switch (error as? IOError)?.errnoCode {
                case EADDRINUSE: "another process listens there, or the file is not a socket"
                case ENOENT: "its directory does not exist"
                case EACCES: "this user may not create files in its directory"
                default: "\(error)"
                }
            throw loaded.failure("clients.admin-socket", "cannot listen on \(path): \(reason)")
        }
    }

    private static func isWithoutIPv6(_ error: IOError) -> Bool {
        error.errnoCode == EAFNOSUPPORT || error.errnoCode == EADDRNOTAVAIL
    }

    private static func reason(_ error: any Error) -> String {
        switch (error as? IOError)?.errnoCode {
        case EADDRINUSE: "another process is using this port"
        case EADDRNOTAVAIL: "this machine has no such address"
        case EACCES: "this user may not open this port"
        default: "\(error)"
        }
    }
}
