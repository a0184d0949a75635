import Dispatch
import NIOConcurrencyHelpers
import NIOCore
import NIOPosix
import Testing

@testable import MoonraftDNS

/// A resolver whose name server responds as a test says.
private final class Names: Sendable {
    enum Response { case address(String), unknown, silence }

    let responses = NIOLockedValueBox<[String: Response]>([:])
    let asked = NIOLockedValueBox<[String]>([])
    let events = NIOLockedValueBox<[String]>([])
    let resolver: HostResolver
    private let silenceEnded = DispatchSemaphore(value: 0)
    private let loop = MultiThreadedEventLoopGroup.singleton.next()

    /// Without a `change`, callers wait for every lookup.
    init(_ change: (inout HostResolver.Configuration) -> Void = { _ in }) {
        var configuration = HostResolver.Configuration()
        configuration.patience = .minutes(1)
        configuration.timeout = .minutes(1)
        configuration.lookUp = { [responses, asked, silenceEnded] host in
            asked.withLockedValue { $0.append(host) }
            if case .silence = responses.withLockedValue({ $0[host] }) { silenceEnded.wait() }
            guard case .address(let text) = responses.withLockedValue({ $0[host] }),
                let address = try? SocketAddress(ipAddress: text, port: 0)
            else { return .failure(NameFailure("unknown")) }
            return .success([address])
        }
        change(&configuration)
        resolver = HostResolver(configuration) { [events] event in events.withLockedValue { $0.append("\(event)") } }
    }

    func set(_ host: String, _ response: Response) { responses.withLockedValue { $0[host] = response } }

    func endSilence() { silenceEnded.signal() }

    func start(_ host: String) -> EventLoopFuture<String> {
        resolver.resolve(host, port: 7, on: loop)
            .map { $0.map { "\($0.ipAddress ?? ""):\($0.port ?? 0)" }.joined(separator: " ") }
            .recover { "\($0)" }
    }

    func resolve(_ host: String) async throws -> String { try await start(host).get() }
}

@Suite(.timeLimit(.minutes(1))) struct HostResolverTests {
    @Test func anAddressNeedsNoLookup() async throws {
        let names = Names()
        #expect(try await names.resolve("10.0.0.1") == "10.0.0.1:7")
        #expect(try await names.resolve("::1") == "::1:7")
        #expect(names.asked.withLockedValue { $0 }.isEmpty)
    }

    @Test func aSilentNameDelaysNoOther() async throws {
        let names = Names()
        names.set("dead", .silence)
        names.set("alive", .address("10.0.0.1"))
        let waiting = (0..<3).map { _ in names.start("dead") }
        #expect(try await names.resolve("alive") == "10.0.0.1:7")
        names.set("dead", .address("10.0.0.2"))
        names.endSilence()
        for future in waiting { #expect(try await future.get() == "10.0.0.2:7") }
    }

    @Test func theLastGoodAddressOutlivesAFailureThatIsReportedOnce() async throws {
        let names = Names()
        names.set("a", .address("10.0.0.1"))
        #expect(try await names.resolve("a") == "10.0.0.1:7")
        names.set("a", .unknown)
        for _ in 0..<3 { #expect(try await names.resolve("a") == "10.0.0.1:7") }
        #expect(names.resolver.poll().map(\.reason) == ["cannot resolve a: unknown"])
        names.set("a", .address("10.0.0.2"))
        for _ in 0..<2 { #expect(try await names.resolve("a") == "10.0.0.2:7") }
        #expect(names.resolver.poll().isEmpty)
        #expect(
            names.events.withLockedValue { $0 } == [
                "cannot resolve a: unknown; using its last known address 10.0.0.1", "a resolves again",
            ])
    }

    @Test func theLastGoodAddressIsUsedWhileALookupHangs() async throws {
        let names = Names { $0.patience = .milliseconds(1) }
        defer { names.endSilence() }
        names.set("a", .address("10.0.0.1"))
        _ = try await names.resolve("a")
        names.set("a", .silence)
        for _ in 0..<3 { #expect(try await names.resolve("a") == "10.0.0.1:7") }
        #expect(names.asked.withLockedValue { $0.count } <= 2)
    }

    @Test func aSuggestionCountsOnlyUntilTheNameResolves() async throws {
        let names = Names()
        #expect(try await names.resolve("a") == "cannot resolve a: unknown")
        names.resolver.suggest(try SocketAddress(ipAddress: "10.0.0.9", port: 5555), for: "a")
        #expect(try await names.resolve("a") == "10.0.0.9:7")
        names.set("a", .address("10.0.0.1"))
        #expect(try await names.resolve("a") == "10.0.0.1:7")
        names.set("a", .unknown)
        #expect(try await names.resolve("a") == "10.0.0.1:7")
    }

    @Test func callersOfASilentNameTimeOut() async throws {
        let names = Names { $0.timeout = .milliseconds(1) }
        defer { names.endSilence() }
        names.set("a", .silence)
        #expect(try await names.resolve("a") == "cannot resolve a: the name servers do not respond")
    }

    @Test func threadsAreBoundedAndWaitersCanBeCancelled() async throws {
        let names = Names { $0.maxLookups = 1 }
        defer { names.endSilence() }
        names.set("a", .silence)
        let waiting = names.start("a")
        #expect(try await names.resolve("b") == "cannot resolve b: too many lookups are running")
        names.resolver.cancel()
        #expect(try await waiting.get() == "cannot resolve a: cancelled")
    }

    @Test func theOldestNameIsForgotten() async throws {
        let names = Names { $0.maxNames = 1 }
        for host in ["a", "b"] {
            names.set(host, .address("10.0.0.1"))
            _ = try await names.resolve(host)
        }
        names.set("a", .unknown)
        #expect(try await names.resolve("a") == "cannot resolve a: unknown")
    }

    @Test func nameServersThatAreAlwaysLateAreReportedOnce() throws {
        var name = NameState(host: "a")
        var events: [NameEvent?] = []
        for second: UInt64 in 1...3 {
            let start = NIODeadline.uptimeNanoseconds(second * 1_000_000_000)
            name.begin(at: start)
            events.append(name.timedOut(startedAt: start))
            events.append(name.end(.success([try SocketAddress(ipAddress: "10.0.0.1", port: 0)])))
        }
        #expect(events.compactMap { $0?.isFailure } == [true, false])
    }

    @Test func theSystemKnowsLocalhost() throws {
        #expect(try systemLookUp("localhost").get().contains { $0.ipAddress == "127.0.0.1" })
    }
}
