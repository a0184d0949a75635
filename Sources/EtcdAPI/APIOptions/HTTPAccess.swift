/// Rules for requests over HTTP.
package struct HTTPAccess: Sendable {
    /// Whether `/v3/…` is served (`clients.json-gateway`).
    package var hasGateway = true
    /// Other origins whose pages may send requests (`clients.cors`). With `*`: all.
    package var origins: Set<String> = [] { didSet { allowsAllOrigins = origins.contains("*") } }
    /// Allowed host names for requests without TLS (`clients.hosts`). With `*`: all. If it is empty, only browsers on this
    /// machine are restricted, to ``ownHosts``.
    package var hosts: Set<String> = [] { didSet { allowsAllHosts = hosts.contains("*") } }
    /// The names of this member, in lower case, besides `localhost` and its addresses.
    package var ownHosts: Set<String> = []
    package private(set) var allowsAllOrigins = false
    package private(set) var allowsAllHosts = false

    package init() {}
}
