import Moonraft
import MoonraftAdminWire
import Testing

@testable import moonctl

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

    @Test func aUserOfTLSSendsNoPasswordToAPlainURL() throws {
        #expect(try probes.targets(given: [Endpoint("a:1")], hasTLSOptions: true) == [Endpoint("https://a:1")])
        #expect(try probes.targets(given: [Endpoint("b:1")], hasTLSOptions: false).count == 2)
    }

    @Test mutating func aURLMustLeadToItsMember() {
        probes.outcomes["http://b:1"] = .success(.with { $0.header.memberID = 2 })
        #expect(probes.results == [])
        probes.outcomes["http://b:1"] = .success(.with { $0.header.memberID = 1 })
        #expect(probes.results.map(\.problem) == ["http://b:1: m1 responds there"])
    }

    @Test mutating func aDenialShowsThatTheMemberServes() {
        probes.outcomes["http://b:1"] = .failure(CallError(.permissionDenied, "etcdserver: permission denied"))
        #expect(probes.results == [])
        probes.outcomes["http://b:1"] = .failure(CallError(.unavailable, "refused", origin: .connect))
        #expect(probes.results.map(\.problem) == ["http://b:1: refused"])
    }
}
