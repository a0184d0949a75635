// The pages by which probes and operators assess a member.

import Foundation
import MoonraftNode
import MoonraftRPC
import SwiftProtobuf
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture

@Suite struct HealthPageTests {
    private func health(_ reason: String) -> String {
        "\(reason.isEmpty ? 200 : 503) {\"health\":\"\(reason.isEmpty)\",\"reason\":\"\(reason)\"}"
    }

    @Test func healthNamesTheFirstProblemThatIsNotExcluded() throws {
        try withStillNode { still throws in
            func page(_ query: String = "") throws -> String { try still.http("GET", "/health" + query).summary }
            #expect(try page() == health("RAFT NO LEADER"))
            #expect(try page("?serializable=false") == health("RAFT NO LEADER"))
            #expect(try page("?serializable=true") == health(""))
            still.lead()
            #expect(try page() == health(""))
            still.node.status.replicated.alarms.store(NodeStatus.noSpaceBit | NodeStatus.corruptBit, ordering: .relaxed)
            #expect(try page("?serializable=true") == health("ALARM NOSPACE"))
            #expect(try page("?exclude=CORRUPT") == health("ALARM NOSPACE"))
            #expect(try page("?exclude=NOSPACE") == health("ALARM CORRUPT"))
            #expect(try page("?exclude=NOSPACE&exclude=CORRUPT") == health(""))
            expect(try still.metrics(), toHave: ["etcd_server_health_success": 3, "etcd_server_health_failures": 5])
        }
    }

    @Test func probesListTheirChecksWhenAskedOrWhenOneFails() throws {
        try withStillNode { still throws in
            func page(_ path: String) throws -> String { try still.http("GET", path).summary }
            still.lead()
            #expect(try page("/readyz") == "200 ok\n")
            #expect(try page("/livez?verbose") == "200 [+]serializable_read ok\nok\n")
            let reads = "[+]serializable_read ok\n[+]linearizable_read ok\n"
            #expect(try page("/readyz?verbose") == "200 [+]data_corruption ok\n\(reads)[+]non_learner ok\nok\n")
            // A full member still responds to reads, so it is ready.
            still.node.status.replicated.alarms.store(NodeStatus.noSpaceBit, ordering: .relaxed)
            #expect(try page("/readyz") == "200 ok\n")
            still.node.status.replicated.alarms.store(NodeStatus.corruptBit, ordering: .relaxed)
            still.node.status.isLearner.store(true, ordering: .relaxed)
            let corrupt = "[-]data_corruption failed: alarm activated: CORRUPT\n"
            let learner = "[-]non_learner failed: not supported for learner\n"
            #expect(try page("/readyz") == "503 \(corrupt)\(reads)\(learner)")
            #expect(try page("/readyz?exclude=data_corruption") == "503 \(reads)\(learner)")
            #expect(try page("/readyz?exclude=data_corruption&exclude=non_learner") == "200 ok\n")
            #expect(try page("/readyz/non_learner") == "503 \(learner)")
            #expect(try page("/readyz/linearizable_read") == "200 ok\n")
            #expect(try page("/livez") == "200 ok\n")
            #expect(try page("/livez/non_learner") == "404 404 page not found\n")
        }
    }

    @Test func eachCheckOfEachProbeIsCounted() throws {
        try withStillNode { still throws in
            // Without a leader, only a probe that leaves the linearizable read out gets a response.
            for isLearner in [false, false, true] {
                still.node.status.isLearner.store(isLearner, ordering: .relaxed)
                #expect(try still.http("GET", "/readyz?exclude=linearizable_read").status == (isLearner ? 503 : 200))
            }
            #expect(try still.http("GET", "/livez").status == 200)
            expect(
                try still.metrics(),
                toHave: [
                    #"etcd_server_healthcheck{name="non_learner",type="/readyz"}"#: 0,
                    #"etcd_server_healthcheck{name="data_corruption",type="/readyz"}"#: 1,
                    #"etcd_server_healthcheck{name="linearizable_read",type="/readyz"}"#: nil,
                    #"etcd_server_healthchecks_total{name="non_learner",type="/readyz",status="success"}"#: 2,
                    #"etcd_server_healthchecks_total{name="non_learner",type="/readyz",status="error"}"#: 1,
                    #"etcd_server_healthchecks_total{name="serializable_read",type="/livez",status="success"}"#: 1,
                ])
        }
    }

    @Test func aMemberIsHealthyWhileDataMovesIn() throws {
        try withStillNode { still throws in
            still.lead()
            still.node.store.seal(true)
            defer { still.node.store.seal(false) }
            #expect(try still.http("GET", "/health").summary == health(""))
            #expect(try still.http("GET", "/readyz").summary == "200 ok\n")
        }
    }

    @Test func otherPluginsOnAnotherMemberAreShownButFailNoProbe() throws {
        try withStillNode { still throws in
            still.lead()
            still.agreement.received(["one mode=enforce", "two mode=enforce"], from: 0xab, named: "m2")
            still.agreement.received([], from: 0xac, named: "m3")
            let line = "[!]plugin_agreement: member m2 (ab): one: only there; two: only there\n"
            #expect(try still.http("GET", "/readyz/plugin_agreement?verbose").summary == "200 \(line)ok\n")
            expect(
                try still.metrics(),
                toHave: [
                    #"moonraft_plugin_differences{member="ab"}"#: 2, #"moonraft_plugin_differences{member="ac"}"#: 0,
                ])
            still.agreement.setMembers([0xac])
            #expect(try still.http("GET", "/readyz/plugin_agreement").status == 404)
        }
    }

    @Test func pagesHaveTheirOwnPathsAndTakeOnlyGet() throws {
        try withStillNode { still in
            let version = try still.http("GET", "/version")
            #expect(version.summary == #"200 {"etcdserver":"3.7.1","etcdcluster":"3.7.0","storage":"3.7.0"}"#)
            #expect(version.headers["content-type"] == "application/json")
            let type = try still.http("GET", "/metrics").headers["content-type"]
            #expect(type == "text/plain; version=0.0.4; charset=utf-8")
            for path in ["/health", "/livez", "/readyz", "/version", "/metrics", "/plugins"] {
                let response = try still.http("POST", path)
                #expect(response.status == 405 && response.headers["allow"] == "GET", "\(path)")
            }
            for path in ["/", "/health/x", "/version/x", "/metrics/x", "/livez/serializable_read/x"] {
                #expect(try still.http("GET", path).status == 404, "\(path)")
            }
            #expect(try still.http("GET", "/v2/keys").status == 501)
        }
    }

    @Test func theListenerForScrapersServesNothingElse() throws {
        try withStillNode { still in
            still.lead()
            let scraped = try still.server.makeMetricsServer()
            for path in ["/metrics", "/health", "/livez", "/readyz"] {
                #expect(try still.http("GET", path, on: scraped).status == 200, "\(path)")
            }
            for path in ["/plugins", "/v3/kv/range", "/version"] {
                #expect(try still.http("GET", path, on: scraped).status == 404, "\(path)")
            }
        }
    }

    @Test func pluginsAreReloadedOnlyByARequestThatNoFormCanSend() throws {
        let admin = PluginAdministration(list: { "[1]" }, reload: { _ in "no \"init\"" })
        try withStillNode(admin: admin) { still in
            let json = ["Content-Type": "application/json; charset=utf-8"]
            #expect(try still.http("GET", "/plugins").summary == "200 [1]")
            #expect(try still.http("GET", "/plugins/reload", json).status == 405)
            #expect(try still.http("POST", "/plugins/reload").status == 415)
            #expect(try still.http("POST", "/plugins/reload", ["Content-Type": "text/plain"]).status == 415)
            #expect(try still.http("POST", "/plugins/other", json).status == 404)
            let response = try still.http("POST", "/plugins/reload", json)
            #expect(response.summary == #"200 {"ok":false,"error":"no \"init\""}"#)
            #expect(response.headers["access-control-allow-origin"] == nil)
        }
    }

    @Test func reloadsThatWaitForEachOtherDoNotStartThreadsWithoutBound() throws {
        let disk = DispatchSemaphore(value: 0)
        let admin = PluginAdministration(list: { "[]" }) { _ in
            disk.wait()
            return nil
        }
        try withStillNode(admin: admin) { still in
            let waiting = try (0..<PluginService.maxPendingReloads).map { _ in try still.open(.pluginReload) }
            #expect(try still.outcome(.pluginReload) == .tooManyRequests)
            for _ in 0...waiting.count { disk.signal() }
            for reload in waiting { _ = try reload.take(Google_Protobuf_StringValue.self) }
            #expect(try still.outcome(.pluginReload) == .ok)
        }
    }

    @Test(arguments: ["/plugins", "//plugins", "/plugins//reload/", "//plugins/reload"])
    func noSpellingOfAnAdministrativePathIsOpenToOtherOrigins(path: String) throws {
        try withStillNode { still in
            for method in ["OPTIONS", "GET"] {
                let response = try still.http(method, path, ["Origin": "https://elsewhere.example"])
                #expect(response.status != 404 && response.headers["access-control-allow-origin"] == nil)
            }
        }
    }

    @Test func aQueryKeepsItsItemsInOrderAndDecodesThem() {
        let query = QueryItems("a=1&flag&a=x%20y+z&b=c=d&e%78tra=&=2")
        #expect(query.all("a") == ["1", "x y z"] && query.first("a") == "1")
        #expect(query.first("flag") == "" && query.first("b") == "c=d" && query.first("extra") == "")
        #expect(query.contains("flag") && !query.contains("2") && query.first("c") == nil)
    }
}
