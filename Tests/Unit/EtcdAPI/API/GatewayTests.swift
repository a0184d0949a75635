// The API as JSON over HTTP, and the rules for web pages.

import Foundation
import MoonraftRPC
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture

@Suite struct GatewayTests {
    private func error(_ http: Int, _ code: Int, _ text: String) -> String {
        "\(http) {\"error\":\"\(text)\",\"message\":\"\(text)\",\"code\":\(code)}"
    }

    @Test func eachPathOfEtcdLeadsToItsMethod() {
        let expected = """
            kv/range Range kv/put Put kv/deleterange DeleteRange kv/txn Txn kv/compaction Compact watch Watch
            lease/grant LeaseGrant lease/revoke LeaseRevoke lease/keepalive LeaseKeepAlive
            lease/timetolive LeaseTimeToLive lease/leases LeaseLeases kv/lease/revoke LeaseRevoke
            kv/lease/timetolive LeaseTimeToLive kv/lease/leases LeaseLeases cluster/member/add MemberAdd
            cluster/member/remove MemberRemove cluster/member/update MemberUpdate cluster/member/list MemberList
            cluster/member/promote MemberPromote maintenance/alarm Alarm maintenance/status Status
            maintenance/defragment Defragment maintenance/hash Hash maintenance/hashkv HashKV
            maintenance/snapshot Snapshot maintenance/transfer-leadership MoveLeader maintenance/downgrade Downgrade
            auth/enable AuthEnable auth/disable AuthDisable auth/status AuthStatus auth/authenticate Authenticate
            auth/user/add UserAdd auth/user/get UserGet auth/user/list UserList auth/user/delete UserDelete
            auth/user/changepw UserChangePassword auth/user/grant UserGrantRole auth/user/revoke UserRevokeRole
            auth/role/add RoleAdd auth/role/get RoleGet auth/role/list RoleList auth/role/delete RoleDelete
            auth/role/grant RoleGrantPermission auth/role/revoke RoleRevokePermission lock/lock Lock lock/unlock Unlock
            procedure/call Call election/campaign Campaign election/proclaim Proclaim election/leader Leader
            election/observe Observe election/resign Resign inspection/dryrun DryRun plugins/list List plugins/piece
            GetPiece plugins/activate Activate plugins/run RunJob
            """
        var words = expected.split(whereSeparator: \.isWhitespace).map(String.init)[...]
        var names: [String: String] = [:]
        while let path = words.popFirst() { names[path] = words.popFirst() }
        #expect(GatewayRoute.all(of: MoonraftAPI.Method.builtIn).mapValues(\.method.name) == names)
    }

    @Test func errorsHaveTheFieldsOfOldAndNewClients() throws {
        try withStillNode { still throws in
            func post(_ path: String, _ body: String = "", _ headers: [String: String] = [:]) throws -> String {
                try still.http("POST", path, headers, body: body).summary
            }
            #expect(try post("/v3/kv/put") == error(400, 3, "etcdserver: key is not provided"))
            #expect(try post("/v3beta/kv/put", "{}") == error(400, 3, "etcdserver: key is not provided"))
            #expect(try post("/v3/kv/nothing") == error(404, 5, "Not Found"))
            #expect(try post("/v3alpha/kv/put") == "404 404 page not found\n")
            #expect(try still.http("GET", "/v3/kv/put").summary == error(501, 12, "Method Not Allowed"))
            #expect(try post("/v3/kv/put", "{\"key\":").hasPrefix("400 {\"error\":"))
            let leader = ["Grpc-Metadata-HasLeader": "true"]
            #expect(try post("/v3/kv/range", #"{"key":"YQ=="}"#, leader) == error(503, 14, "etcdserver: no leader"))
            let ended =
                #"503 {"error":{"grpc_code":14,"http_code":503,"code":14,"message":"etcdserver: no leader","#
                + #""http_status":"Service Unavailable"}}"#
            #expect(try post("/v3/lease/keepalive", #"{"ID":"1"}"#, leader) == ended)
            #expect(try post("/v3/kv/range", #"{"key":"YQ=="}"#, ["Grpc-Timeout": "1m"]).hasPrefix("504 "))
        }
    }

    @Test func aStreamRespondsToEachMessageOfTheBodyWithALine() throws {
        try withNode { served in
            #expect(served.grantLease(1) == .ok)
            let response = try served.http("POST", "/v3/lease/keepalive", body: #"{"ID":"1"} {"ID":"2"}"#)
            let lines = response.body.components(separatedBy: "\r\n").joined(separator: "\n").split(separator: "\n")
            let results = lines.filter { $0.hasPrefix(#"{"result":{"header":{"#) }
            #expect(response.status == 200 && results.count == 2)
            #expect(results.first?.hasSuffix(#""ID":"1","TTL":"600"}}"#) == true)
            #expect(results.last?.hasSuffix(#""ID":"2"}}"#) == true)
        }
    }

    @Test func aTokenComesInTheHeaderAuthorizationOrAsMetadata() throws {
        try withNode(options: { $0.passwordCost = 4 }) { served in
            served.switchAuthenticationOn()
            let token = try #require(try served.logIn("root").first?.1)
            func status(_ headers: [String: String]) throws -> Int {
                try served.http("POST", "/v3/kv/put", headers, body: #"{"key":"YQ=="}"#).status
            }
            #expect(try status([:]) == 400)
            #expect(try status(["Authorization": "wrong"]) == 401)
            #expect(try status(["AUTHORIZATION": token]) == 200)
            #expect(try status(["grpc-metadata-token": token]) == 200)
            #expect(try status(["Token": token]) == 400)
        }
    }

    @Test func anAsteriskLetsPagesOfAllOriginsAsk() throws {
        for origins in [["*"], ["*", "https://a.example"]] as [Set<String>] {
            try withStillNode(options: { $0.http.origins = origins }) { still in
                let response = try still.http("OPTIONS", "/v3/kv/put", ["Origin": "https://b.example"])
                #expect(response.summary == "200 " && response.headers["access-control-allow-origin"] == "*")
                #expect(response.headers["access-control-allow-headers"] == "accept, content-type, authorization")
                #expect(try still.http("POST", "/v3/kv/put", ["Origin": "https://b.example"]).status == 400)
            }
        }
    }

    @Test func pagesOfOtherOriginsThanTheListedOnesAreRejected() throws {
        try withStillNode(options: { $0.http.origins = ["https://a.example"] }) { still in
            // A request that gets through is rejected for its missing key.
            let listed = try still.http("POST", "/v3/kv/put", ["Origin": "https://a.example"])
            #expect(listed.status == 400 && listed.headers["vary"] == "Origin")
            #expect(listed.headers["access-control-allow-origin"] == "https://a.example")
            for origin in ["https://b.example", "http://localhost:2380", "http://localhost:2379.example"] {
                let other = try still.http("POST", "/v3/kv/put", ["Origin": origin])
                #expect(other.status == 403 && other.headers["access-control-allow-origin"] == nil, "\(origin)")
            }
            #expect(try still.http("POST", "/v3/kv/put", ["Origin": "http://localhost:2379"]).status == 400)
            #expect(try still.http("POST", "/v3/kv/put").status == 400)
        }
    }

    @Test func withoutTLSTheServerRespondsOnlyToItsListedNames() throws {
        try withStillNode(options: { $0.http.hosts = ["kv.example", "::1"] }) { still throws in
            let statuses = [
                "kv.example": 200, "kv.example:2379": 200, "[::1]:2379": 200, "[::1]": 200, "::1": 200,
                "other.example": 421, "kv.example.org:2379": 421, "[::2]:2379": 421,
            ]
            for (host, status) in statuses {
                #expect(try still.http("GET", "/version", ["Host": host]).status == status, "\(host)")
            }
        }
    }

    @Test func aGatewayThatIsSwitchedOffSaysSo() throws {
        try withStillNode(options: { $0.http.hasGateway = false }) { still throws in
            let text = "moonraft: the JSON gateway is switched off; see clients.json-gateway"
            for path in ["/v3/kv/put", "/v3beta/kv/put"] {
                #expect(try still.http("POST", path).summary == error(501, 12, text))
            }
        }
    }

    /// Key and accept value are the example of RFC 6455.
    @Test func aWebSocketIsAcceptedAsTheStandardSays() throws {
        try withStillNode { still in
            var headers = [
                "Connection": "Upgrade", "Upgrade": "WebSocket", "Sec-WebSocket-Key": "dGhlIHNhbXBsZSBub25jZQ==",
                "Sec-WebSocket-Version": "13",
            ]
            let plain = try still.http("GET", "/v3/watch", headers)
            #expect(plain.status == 101 && plain.headers["sec-websocket-accept"] == "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=")
            #expect(plain.headers["sec-websocket-protocol"] == nil)
            headers["Sec-WebSocket-Protocol"] = "Bearer, abc.1"
            #expect(try still.http("GET", "/v3/watch", headers).headers["sec-websocket-protocol"] == "Bearer")
            (headers["Sec-WebSocket-Version"], headers["Connection"]) = ("8", "close")
            let old = try still.http("GET", "/v3/watch", headers)
            #expect(old.status == 400 && old.headers["sec-websocket-version"] == "13")
        }
    }
}
