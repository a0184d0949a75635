import Moonraft
import ServiceLifecycle

/// Keeps this instance registered, and campaigns for the leadership.
struct Membership: Service {
    static let service: Key = "greeter/instances"
    static let election: Key = "greeter/leader"

    let client: MoonraftClient
    let address: String

    func run() async throws {
        do {
            try await cancelWhenGracefulShutdown {
                try await client.withRegistration(of: ServiceInstance(address: address), in: Self.service, campaign)
            }
        } catch is CancellationError {}
    }

    @Sendable private func campaign() async throws {
        while true {
            do {
                try await client.withLeadership(of: Self.election, as: Value(address), countInstances)
            } catch MoonraftError.Code.leaseLost, MoonraftError.Code.unavailable, MoonraftError.Code.outcomeUnknown {
                // Another instance may lead now. This one waits for its next turn.
            }
        }
    }

    /// The leader's work. The condition keeps a former leader from overwriting the count of the current one.
    @Sendable private func countInstances(as leadership: Leadership) async throws {
        try await client.withInstanceUpdates(of: Self.service) { updates in
            for try await instances in updates {
                _ = try await client.transaction(if: leadership.isHeld) { Put("greeter/count", "\(instances.count)") }
            }
        }
    }
}
