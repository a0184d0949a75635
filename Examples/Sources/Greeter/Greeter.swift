import Configuration
import Hummingbird
import Metrics
import Moonraft

/// A web service that takes its greeting from the cluster, registers itself, and elects one instance to count the others.
@main
enum Greeter {
    static func main() async throws {
        let settings = ConfigReader(provider: EnvironmentVariablesProvider())
        let client = try MoonraftClient(
            endpoints: settings.stringArray(forKey: "endpoints", default: ["127.0.0.1:2379"]))
        let port = settings.int(forKey: "port", default: 8080)
        try await client.withCache(of: .directory("greeter/config")) { configuration in
            try await application(client, configuration, port: port).runService()
        }
    }

    static func application(_ client: MoonraftClient, _ configuration: Cache, port: Int) -> some ApplicationProtocol {
        let router = Router()
        router.get("/") { _, _ in
            Counter(label: "greetings_total").increment()
            // Reads memory, so it also works while the cluster is unreachable.
            return "\(configuration["greeter/config/greeting"] ?? "Hello")\n"
        }
        router.get("/leader") { _, _ in "\(try await client.leader(of: Membership.election)?.value ?? "nobody")\n" }
        return Application(
            router: router, configuration: .init(address: .hostname("127.0.0.1", port: port)),
            // Services stop in the opposite order, so the client can still resign and deregister.
            services: [client, Membership(client: client, address: "127.0.0.1:\(port)")])
    }
}
