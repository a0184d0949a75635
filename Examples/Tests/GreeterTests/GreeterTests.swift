import Hummingbird
import HummingbirdTesting
import Moonraft
import MoonraftTesting
import Testing

@testable import Greeter

@Test(.timeLimit(.minutes(2))) func theServiceFollowsItsConfigurationRegistersAndLeads() async throws {
    try await TestCluster.run { cluster in
        let client = try MoonraftClient(configuration: .init(endpoints: cluster.endpoints))
        try await cluster.client.withCache(of: .directory("greeter")) { cache in
            try await Greeter.application(client, cache, port: 8080).test(.router) { http in
                func get(_ path: String) async throws -> String {
                    try await String(buffer: http.execute(uri: path, method: .get).body)
                }
                #expect(try await get("/") == "Hello\n")
                try await cluster.client.put("greeter/config/greeting", "Ahoy")
                try await cache.wait { $0["greeter/config/greeting"] != nil && $0["greeter/count"] == "1" }
                #expect(try await [get("/"), get("/leader")] == ["Ahoy\n", "127.0.0.1:8080\n"])
            }
        }
        #expect(try await cluster.client.instances(of: Membership.service).isEmpty)
        #expect(try await cluster.client.leader(of: Membership.election) == nil)
    }
}
