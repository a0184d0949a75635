import Moonraft
import MoonraftAdminWire
import Testing

@testable import MoonraftDoctorCommands

@Suite struct ClientProbesTests {
    private var probes = ClientProbes(
        diagnosis: .with { diagnosis in
            diagnosis.members = [(1, "https://a:1"), (2, "http://b:1")].map { (id: UInt64, url: String) in
                .with {
                    $0.id = id
                    $0.name = "m\(id)"
                    $0.responds = true
                    $0.clientUrls = [url]
                }
            }
        })

    private func targets(from endpoint: String, hasTLSOptions: Bool = false, hasCredentials: Bool = true) throws
        -> [String]
    {
        try probes.targets(given: [Endpoint(endpoint)], hasTLSOptions: hasTLSOptions, hasCredentials: hasCredentials)
            .map(\.description)
    }

    @Test func aUserOfTLSSendsNoPasswordToAPlainURL() throws {
        #expect(try targets(from: "a:1", hasTLSOptions: true) == ["https://a:1"])
        #expect(try targets(from: "b:1").count == 2)
    }

    @Test(arguments: ["127.0.0.1:1", "http://localhost:1", "[::1]:1", "unix:admin.sock"])
    func aPasswordForALocalEndpointDoesNotLeaveTheMachineInPlainText(endpoint: String) throws {
        #expect(try targets(from: endpoint) == ["https://a:1"])
        #expect(try targets(from: endpoint, hasCredentials: false).count == 2)
    }

    @Test mutating func aURLMustLeadToItsMember() {
        probes.outcomes["http://b:1"] = .success(.with { $0.header.memberID = 2 })
        #expect(probes.results == [])
        probes.outcomes["http://b:1"] = .success(.with { $0.header.memberID = 1 })
        #expect(probes.results.map(\.problem) == ["http://b:1: m1 responds there"])
    }

    @Test mutating func aMemberThatSaysWhyItIsNotReadyRuns() {
        probes.outcomes["http://b:1"] = .failure(CallError(.unavailable, "etcdserver: no leader"))
        #expect(probes.results.map(\.hasReport) == [false])
        probes.failedChecks["http://b:1"] = "linearizable_read failed"
        #expect(probes.results.map(\.report.member.responds) == [true])
    }

    @Test mutating func aDenialShowsThatTheMemberServes() {
        probes.outcomes["http://b:1"] = .failure(CallError(.permissionDenied, "etcdserver: permission denied"))
        #expect(probes.results == [])
        probes.outcomes["http://b:1"] = .failure(CallError(.unavailable, "refused", origin: .connect))
        #expect(probes.results.map(\.problem) == ["http://b:1: refused"])
    }
}
