// A client library for Kubernetes would bring a second HTTP stack for a get, a create and a patch.

import FoundationEssentials
import Moonraft
import MoonraftCommandKit
import MoonraftText

/// The Secrets of one namespace, from inside a pod. The Job that uses it is repeated after a failure.
struct KubernetesSecrets {
    struct Metadata: Codable {
        var name: String?
        let namespace: String
        let labels: [String: String]
        let annotations: [String: String]
    }

    private struct Secret: Codable {
        var metadata: Metadata?
        var type: String?
        var data: [String: Data]?
    }

    /// A Secret or an error, as the API server returns them.
    private struct Reply: Decodable {
        let data: [String: Data]?
        let message: String?
    }

    private static let timeout = Duration.seconds(20)

    private let server: HTTPExchange
    private let token: String
    /// For each new Secret.
    private let metadata: Metadata

    init(serviceAccount directory: String, _ metadata: Metadata) throws(CommandError) {
        let environment = ProcessInfo.processInfo.environment
        guard let host = environment["KUBERNETES_SERVICE_HOST"], let port = environment["KUBERNETES_SERVICE_PORT"],
            let token = try? TextFile.read(directory + "/token")
        else { throw .badArguments("this command needs a pod with the token of a service account") }
        let address = host.contains(":") ? "[\(host)]" : host
        server = HTTPExchange(
            try Endpoint(argument: "https://\(address):\(port)"),
            tls: TLSOptions(trustRoots: .file(directory + "/ca.crt")))
        self.token = "Bearer " + SettingText.trimmed(token)
        self.metadata = metadata
    }

    /// - Returns: the data that the Secret has afterwards.
    func create(_ name: String, type: String, unlessPresent data: [String: Data]) async throws(CommandError) -> [String:
        Data]
    {
        if let present = try await send("GET", name, nil) { return present.data ?? [:] }
        var secret = Secret(metadata: metadata, type: type, data: data)
        secret.metadata?.name = name
        _ = try await send("POST", nil, secret)
        report("created the Secret \(name)")
        return data
    }

    /// Replaces these entries, and keeps the rest of the Secret.
    func update(_ name: String, _ data: [String: Data]) async throws(CommandError) {
        _ = try await send("PATCH", name, Secret(data: data))
        report("updated the Secret \(name)")
    }

    private func report(_ line: String) {
        var output = Output()
        output.line(line)
        output.flush()
    }

    /// - Returns: nil if a GET finds no such Secret.
    private func send(_ method: String, _ name: String?, _ secret: Secret?) async throws(CommandError) -> Reply? {
        let path = "/api/v1/namespaces/\(metadata.namespace)/secrets" + (name.map { "/" + $0 } ?? "")
        let response: HTTPExchange.Response
        do {
            response = try await server.send(
                method, path, body: secret.map { Array(try JSONEncoder().encode($0)) } ?? [],
                contentType: method == "PATCH" ? "application/merge-patch+json" : "application/json", token: token,
                timeout: Self.timeout)
        } catch {
            throw CommandError(.error, "cannot reach the API server of Kubernetes: \(error)")
        }
        if method == "GET", response.status == 404 { return nil }
        let reply = try? JSONDecoder().decode(Reply.self, from: Data(response.body))
        guard (200..<300).contains(response.status), let reply else {
            throw CommandError(
                .error, "\(method) \(path): status \(response.status): \(reply?.message ?? "no message")")
        }
        return reply
    }
}
