// Every field of a response stands under its own name. No two fields of a response have the same value here.

import MoonraftWire
import SwiftProtobuf
import Testing

@testable import MoonraftCommandKit
@testable import moonctl

@Suite struct ReportFormatTests {
    private let header = "header { cluster_id: 26 member_id: 27 revision: 3 raft_term: 4 } "
    private let headerFields = "ClusterID=26 MemberID=27 Revision=3 RaftTerm=4 "
    private let headerJSON = "'cluster_id':26,'member_id':27,'revision':3,'raft_term':4"
    private let pair = "{ key: 'k' create_revision: 5 mod_revision: 6 version: 7 value: 'v' lease: 8 }"
    private let pairJSON = "{'key':'aw==','create_revision':5,'mod_revision':6,'version':7,'value':'dg==','lease':8}"

    private func pairFields(_ prefix: String) -> String {
        ["Key='k'", "CreateRevision=5", "ModRevision=6", "Version=7", "Value='v'", "Lease=8"].map { prefix + $0 + " " }
            .joined()
    }

    /// With single quotes, and without the last newline.
    private func text(_ report: some Report, _ format: OutputFormat, isHex: Bool = false) throws -> String {
        var output = Output()
        try report.write(format, OutputStyle(isHex: isHex), &output)
        return String(decoding: output.bytes.dropLast(), as: UTF8.self).replacing("\"", with: "'")
    }

    /// Each line `"Name" : value` as `Name=value` and a space.
    private func fields(_ report: some Report) throws -> String {
        try text(report, .fields).split(separator: "\n").map { $0.dropFirst().replacing("' : ", with: "=") + " " }
            .joined()
    }

    @Test func aRangeAndADeletion() throws {
        let range = try Etcdserverpb_RangeResponse(textFormatString: header + "kvs \(pair) more: true count: 9")
        #expect(try fields(range) == headerFields + pairFields("") + "More=true Count=9 ")
        let deletion = try Etcdserverpb_DeleteRangeResponse(textFormatString: header + "deleted: 9 prev_kvs \(pair)")
        #expect(try fields(deletion) == headerFields + "Deleted=9 " + pairFields("Prev"))
        #expect(try text(deletion, .json) == "{'header':{\(headerJSON)},'deleted':9,'prev_kvs':[\(pairJSON)]}")
    }

    @Test func aTransactionWithAnotherInIt() throws {
        let response = try Etcdserverpb_TxnResponse(
            textFormatString: "succeeded: true responses { response_put { prev_kv \(pair) } } "
                + "responses { response_txn { responses { response_range { count: 1 } } } } responses {}")
        #expect(try text(response, .simple) == "SUCCESS\n\nOK\nk\nv\n\nFAILURE\n\n")
        #expect(
            try text(response, .json)
                == "{'succeeded':true,'responses':[{'Response':{'response_put':{'prev_kv':\(pairJSON)}}},{'Response':"
                + "{'response_txn':{'responses':[{'Response':{'response_range':{'count':1}}}]}}},{'Response':null}]}")
    }

    @Test func anEventWithItsPreviousPair() throws {
        let event = "events { type: DELETE kv { key: 'n' } prev_kv \(pair) } compact_revision: 9 canceled: true "
        let response = try Etcdserverpb_WatchResponse(
            textFormatString: header + event + "watch_id: 2 cancel_reason: 'r' fragment: true")
        #expect(try text(response, .simple) == "DELETE\nk\nv\nn\n")
        #expect(try fields(response).hasPrefix(headerFields + "Type=DELETE " + pairFields("Prev") + "Key='n' "))
        #expect(
            try text(response, .json)
                == "{'Header':{\(headerJSON)},'Events':[{'type':1,'kv':{'key':'bg=='},'prev_kv':\(pairJSON)}],"
                + "'CompactRevision':9,'Canceled':true,'Created':false}")
        let shown: [UInt8] = try Etcdserverpb_WatchResponse(textFormatString: header + event).serializedBytes()
        #expect(try response.protobuf() == shown)
    }

    @Test func grantedRenewedAndListedLeases() throws {
        let grant = try Etcdserverpb_LeaseGrantResponse(textFormatString: header + "ID: 16 TTL: 9")
        let renewal = try Etcdserverpb_LeaseKeepAliveResponse(textFormatString: header + "ID: 16 TTL: 9")
        let list = try Etcdserverpb_LeaseLeasesResponse(
            textFormatString: header + "leases { ID: 16 } leases { ID: 17 }")
        #expect(try [fields(grant), fields(renewal)].allSatisfy { $0 == headerFields + "ID=16 TTL=9 " })
        #expect(try text(grant, .json) == "{\(headerJSON),'ID':16,'TTL':9,'Error':''}")
        #expect(try text(renewal, .json) == "{\(headerJSON),'ID':16,'TTL':9}")
        #expect(try text(list, .simple) == "found 2 leases\n0000000000000010\n0000000000000011")
        #expect(try fields(list) == headerFields + "ID=16 ID=17 ")
        #expect(try text(list, .json) == "{\(headerJSON),'leases':[{'id':16},{'id':17}]}")
    }

    @Test func theTimeOfALease() throws {
        func report(_ text: String) throws -> LeaseTimeReport {
            LeaseTimeReport(response: try .init(textFormatString: header + "ID: 16 " + text), showsKeys: false)
        }
        let live = try report("TTL: 8 grantedTTL: 9 keys: 'k'")
        #expect(try fields(live) == headerFields + "ID=16 TTL=8 GrantedTTL=9 Key='k' ")
        #expect(try text(live, .json) == "{\(headerJSON),'id':16,'ttl':8,'granted-ttl':9,'keys':['aw==']}")
        #expect(try text(report("TTL: -1"), .json).hasSuffix("'keys':null}"))
        #expect(try text(report("TTL: -1"), .simple) == "lease 0000000000000010 already expired")
        #expect(try text(report("TTL: -1 grantedTTL: 9"), .simple).hasSuffix("granted with TTL(9s), remaining(-1s)"))
    }

    @Test func members() throws {
        let response = try Etcdserverpb_MemberListResponse(
            textFormatString: header + "members { ID: 16 name: 'a' peerURLs: ['p', 'q'] clientURLs: 'c' } "
                + "members { ID: 17 isLearner: true }")
        #expect(try text(response, .simple) == "10, started, a, p,q, c, false\n11, unstarted, , , , true")
        #expect(
            try fields(response) == headerFields
                + "ID=16 Name='a' PeerURL='p' PeerURL='q' ClientURL='c' IsLearner=false ID=17 Name='' IsLearner=true ")
        #expect(
            try text(response, .json)
                == "{'header':{\(headerJSON)},'members':[{'ID':16,'name':'a','peerURLs':['p','q'],"
                + "'clientURLs':['c']},{'ID':17,'isLearner':true}]}")
        #expect(
            try text(response, .json, isHex: true)
                == "{'header':{'cluster_id':'1a','member_id':'1b','raft_term':4},'members':[{'ID':'10','name':'a',"
                + "'peerURLs':['p','q'],'clientURLS':['c']},{'ID':'11','name':'','peerURLs':null,'clientURLS':null}]}")
    }

    @Test func alarmsAndPermissions() throws {
        let alarms = try Etcdserverpb_AlarmResponse(textFormatString: header + "alarms { memberID: 9 alarm: CORRUPT }")
        #expect(try fields(alarms) == headerFields + "MemberID=9 AlarmType=CORRUPT ")
        #expect(try text(alarms, .json) == "{'header':{\(headerJSON)},'alarms':[{'memberID':9,'alarm':2}]}")
        let role = RoleReport(
            name: "r", response: try .init(textFormatString: "perm { permType: WRITE key: 'k' range_end: 'v' }"))
        #expect(try fields(role).hasSuffix("PermType= WRITE Key='k' RangeEnd='v' "))
        #expect(try text(role, .readableJSON) == "{'perm':[{'permType':'WRITE','key':'k','range_end':'v'}]}")
    }

    @Test func theStatusOfAnEndpoint() throws {
        let status = try Etcdserverpb_StatusResponse(
            textFormatString: header
                + "version: 'v' dbSize: 5000 leader: 26 raftIndex: 6 raftTerm: 7 raftAppliedIndex: 8 "
                + "errors: ['x', 'y'] dbSizeInUse: 9 isLearner: true storageVersion: 's' dbSizeQuota: 10 "
                + "downgradeInfo { enabled: true targetVersion: 't' }")
        let report = EndpointStatusReport(entries: [("e", status)])
        #expect(try text(report, .simple) == "e, 1b, v, 5.0 kB, false, true, 7, 6, 8, x, y")
        #expect(
            try fields(report) == headerFields
                + "Version='v' DBSize=5000 Leader=26 IsLearner=true RaftIndex=6 RaftTerm=7 "
                + "RaftAppliedIndex=8 Errors=[x y] Endpoint='e' ")
        #expect(
            try text(report, .json)
                == "[{'Endpoint':'e','Status':{'header':{\(headerJSON)},'version':'v','dbSize':5000,'leader':26,"
                + "'raftIndex':6,'raftTerm':7,'raftAppliedIndex':8,'errors':['x','y'],'dbSizeInUse':9,'isLearner':true,"
                + "'storageVersion':'s','dbSizeQuota':10,'downgradeInfo':{'enabled':true,'targetVersion':'t'}}}]")
    }

    @Test func theHashAndTheHealthOfAnEndpoint() throws {
        let hash = EndpointHashReport(
            entries: [("e", try .init(textFormatString: header + "hash: 5 compact_revision: 6 hash_revision: 7"))])
        #expect(try fields(hash) == headerFields + "Endpoint='e' Hash=5 ")
        #expect(try text(hash, .json).hasSuffix("'hash':5,'compact_revision':6,'hash_revision':7}}]"))
        #expect(hash.table().rows == [["e", "5"]])
        let health = EndpointHealthReport(entries: [.init(endpoint: "e", isHealthy: false, took: "1s", error: "no")])
        #expect(try fields(health) == "Endpoint='e' Health=false Took=1s Error=no ")
        #expect(try text(health, .json) == "[{'endpoint':'e','health':false,'took':'1s','error':'no'}]")
        #expect(health.table().rows == [["e", "false", "1s", "no"]])
    }

    @Test func eachSetOfPluginsHasItsState() throws {
        let response = try Moonraftpb_PluginListResponse(
            textFormatString: """
                sets { number: 1 created: 86400 bindings: 'b'
                    packages { name: 'n' version: 'v' digest: 'sha256:0123456789abcdef' } }
                sets { number: 2 } sets { number: 3 } sets { number: 4 } sets { number: 5 } active: 2 head: 5
                pending { id: 9 set: 4 rollback: true agreed: [26, 27] }
                ended { set: 1 reason: 'once' } ended { set: 1 revision: 7 } ended { set: 3 member: 26 reason: 'no' }
                """)
        let states = zip(2..., ["active", "refused", "checking", "new"]).map {
            "Set \($0) (\($1)), pushed 1970-01-01T00:00:00Z\n\n"
        }
        #expect(
            try text(response, .simple) == "Set 1 (old), pushed 1970-01-02T00:00:00Z\n  - n v 0123456789ab\n\n"
                + states.joined() + "Set 4 is checked by the members; 2 have agreed\n\n"
                + "Set 3 was rejected by member 1a: no")
        let json = try text(response, .json)
        #expect(
            json.contains(
                "{'number':1,'state':'old','created':86400,'bindings':'b','packages':[{'name':'n','version':'v',"))
        #expect(json.contains("'active':2,'head':5,'pending':{'id':9,'set':4,'rollback':true,'agreed':[26,27]},"))
        #expect(json.hasSuffix("'agreed':[],'revision':7},{'id':0,'set':3,'agreed':[],'member':26,'reason':'no'}]}"))
    }

    @Test func yamlHasQuotesWhereverATextCouldBeMisread() {
        for word in ["a", "Z", "z9", "_a", "a:b/c.d-e"] {
            #expect(ReadableValue.text(word).yaml(.plain) == word + "\n")
        }
        for word in ["", "1", "@a", "[a", "^a", "`a", "{a", "a:", "a b", "a#", "é", "Null", "TRUE", "off", "y"] {
            #expect(ReadableValue.text(word).yaml(.plain) == "\"\(word)\"\n")
        }
        #expect(ReadableValue.quoted("\\\r\t\u{1F} ~\u{7F}\u{9F}\u{2028}") == #""\\\r\t\u001f ~\u007f\u009f\u2028""#)
    }

    @Test func jsonForPeopleIsIndented() {
        let value = ReadableValue.map([.init(name: "a", value: .list([.null, .list([])]))])
        #expect(value.json(isIndented: true, .plain) == "{\n  \"a\": [\n    null,\n    []\n  ]\n}")
    }

    @Test func aPreviousPairHasColumnsOfItsOwn() throws {
        let response = try Etcdserverpb_WatchResponse(
            textFormatString: "events { kv { key: 'a' } prev_kv { key: 'b' } }")
        let headings = try text(response, .columns).prefix { $0 != "\n" }.split(separator: " ")
        #expect(headings.filter { $0.hasSuffix("KEY") } == ["KEY", "PREV_KV.KEY"])
    }

    @Test func aUnitOrALineEndsAtItsBound() {
        let durations: [Duration] = [
            .nanoseconds(999), .microseconds(1), .milliseconds(1), .seconds(1), .seconds(3599),
        ]
        #expect(durations.map(GoDuration.text) == ["999ns", "1µs", "1ms", "1s", "59m59s"])
        let word = String(repeating: "x", count: 28)
        #expect(Table.fold(word + " a") == [word + " a"] && Table.fold(word + " ab") == [word, "ab"])
    }
}
