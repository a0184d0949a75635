// Who gets the console's page, and what the pages of other sites cannot do.

import Foundation
import MoonraftAPIOptions
import MoonraftConsole
import MoonraftModuleKit
import MoonraftRPC
import MoonraftSettings
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture
@testable import MoonraftSettingsFixture

let console: [any Module.Type] = [ConsoleModule.self]
let consoleOn = ["--clients.console"]

@Suite struct ConsolePageTests {
    @Test(arguments: [["*"], ["*", "https://a.example"]] as [Set<String>])
    func anAsteriskDoesNotOpenTheStatisticsToOtherOrigins(origins: Set<String>) throws {
        try withStillNode(modules: console, options: { $0.http.origins = origins }) { still throws in
            #expect(try still.http("POST", "/v3/console/figures", ["Origin": "https://b.example"]).status == 403)
            #expect(try still.http("POST", "/v3/console/activity", ["Origin": "null"]).status == 403)
            let own = ["Origin": "https://LOCALHOST:2379"]
            #expect(try still.http("POST", "/v3/console/figures", own).status == 501)
        }
    }

    @Test func aPageOfAnotherSiteCannotUseTheTokenThatAProxyAdds() throws {
        func statuses(hasConsole: Bool, origins: Set<String>, _ headers: [[String: String]]) throws -> [Int] {
            var statuses: [Int] = []
            try withStillNode(
                modules: console, flags: hasConsole ? consoleOn : [], options: { $0.http.origins = origins }
            ) { still in
                statuses = try headers.map { Int(try still.http("POST", "/v3/kv/put", $0).status) }
            }
            return statuses
        }
        let foreign = ["Origin": "https://b.example", "Authorization": "Bearer t"]
        let harmless = [
            ["Origin": "https://b.example"], ["Authorization": "Bearer t"],
            ["Origin": "https://localhost:2379", "Authorization": "Bearer t"],
        ]
        #expect(try statuses(hasConsole: true, origins: ["*"], [foreign] + harmless) == [403, 400, 400, 400])
        #expect(try statuses(hasConsole: true, origins: [], [foreign]) == [403])
        #expect(try statuses(hasConsole: true, origins: ["*", "https://b.example"], [foreign]) == [400])
        #expect(try statuses(hasConsole: false, origins: ["*"], [foreign]) == [400])
    }

    @Test func theConsoleRunsOnlyItsOwnScriptsAndInNoFrame() throws {
        try withStillNode(modules: console, flags: consoleOn) { still in
            let moved = try still.http("GET", "/console")
            #expect(moved.status == 308 && moved.headers["location"] == "console/")
            let page = try still.http("GET", "/console/")
            #expect(page.status == 200 && page.headers["content-type"]?.hasPrefix("text/html") == true)
            for rule in ["default-src 'none';", "script-src 'self';", "connect-src 'self';", "frame-ancestors 'none'"] {
                #expect(page.headers["content-security-policy"]?.contains(rule) == true, "\(rule)")
            }
            #expect(page.headers["x-frame-options"] == "DENY" && page.headers["access-control-allow-origin"] == nil)
            #expect(try still.http("HEAD", "/console/").status == 200)
            #expect(try still.http("POST", "/console/").status == 405)
            #expect(try still.http("GET", "/console/missing.js").status == 404)
        }
    }

    @Test func thePageIsOffByDefaultAndNeitherForScrapersNorForOtherOrigins() throws {
        try withStillNode(modules: console) { still throws in
            #expect(try still.http("GET", "/console/").status == 404)
        }
        try withStillNode(modules: console, flags: consoleOn) { still in
            let scraped = try still.server.makeMetricsServer()
            #expect(try still.http("GET", "/console/", on: scraped).status == 404)
            for method in ["OPTIONS", "GET"] {
                let response = try still.http(method, "//console/", ["Origin": "https://elsewhere.example"])
                #expect(response.status != 404 && response.headers["access-control-allow-origin"] == nil)
            }
        }
    }

    @Test func theConsoleNeedsTheGateway() {
        let failure = SettingTable(console).failure(nil, consoleOn + ["--enable-grpc-gateway=false"])
        #expect(failure.hasPrefix("--clients.console: "))
    }
}
