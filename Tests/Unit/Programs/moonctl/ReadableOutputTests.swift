import FoundationEssentials
import MoonraftWire
import Testing

@testable import MoonraftCommandKit
@testable import moonctl

// `--output` shows texts as texts and ids as commands take them. `--write-out` stays as it is in etcdctl.
struct ReadableOutputTests {
    private func text(_ report: some Report, _ format: OutputFormat) throws -> String {
        var output = Output()
        try report.write(format, OutputStyle(), &output)
        return String(decoding: output.bytes, as: UTF8.self)
    }

    private var response: Etcdserverpb_RangeResponse {
        var response = Etcdserverpb_RangeResponse()
        response.header.clusterID = 0xAB
        response.header.revision = 7
        response.count = 2
        for (key, value) in [("a", Data("<b>: \"c\"".utf8)), ("no", Data([0xFF, 0]))] {
            var pair = Mvccpb_KeyValue()
            pair.key = Data(key.utf8)
            pair.value = value
            pair.modRevision = 7
            pair.lease = key == "a" ? 0x77 : 0
            response.kvs.append(pair)
        }
        return response
    }

    @Test func jsonHasTextsAndAllFields() throws {
        #expect(
            try text(response, .readableJSON) == """
                {"header":{"cluster_id":"ab","member_id":null,"revision":7,"raft_term":0},"kvs":[\
                {"key":"a","create_revision":0,"mod_revision":7,"version":0,"value":"<b>: \\"c\\"",\
                "lease":"0000000000000077"},\
                {"key":"no","create_revision":0,"mod_revision":7,"version":0,"value":{"base64":"/wA="},"lease":null}],\
                "more":false,"count":2}

                """)
        #expect(
            try text(response, .json) == """
                {"header":{"cluster_id":171,"revision":7},"kvs":[{"key":"YQ==","mod_revision":7,\
                "value":"PGI+OiAiYyI=","lease":119},{"key":"bm8=","mod_revision":7,"value":"/wA="}],"count":2}

                """)
    }

    @Test func yamlQuotesWhatWouldBeSomethingElse() throws {
        #expect(
            try text(response, .yaml) == """
                ---
                header:
                  cluster_id: ab
                  member_id: null
                  revision: 7
                  raft_term: 0
                kvs:
                  - key: a
                    create_revision: 0
                    mod_revision: 7
                    version: 0
                    value: "<b>: \\"c\\""
                    lease: "0000000000000077"
                  - key: "no"
                    create_revision: 0
                    mod_revision: 7
                    version: 0
                    value:
                      base64: "/wA="
                    lease: null
                more: false
                count: 2

                """)
    }

    @Test func columnsAreForPeopleAndAwk() throws {
        #expect(
            try text(response, .columns) == """
                KEY  CREATE_REVISION  MOD_REVISION  VERSION  VALUE              LEASE
                a    0                7             0        <b>: "c"           0000000000000077
                no   0                7             0        {"base64":"/wA="}

                """)
        #expect(try text(Etcdserverpb_RangeResponse(), .columns).isEmpty)
        var alarms = Etcdserverpb_AlarmResponse()
        alarms.alarms = [Etcdserverpb_AlarmMember()]
        alarms.alarms[0].alarm = .nospace
        alarms.alarms[0].memberID = 0xFF
        #expect(try text(alarms, .columns) == "MEMBERID  ALARM\nff        NOSPACE\n")
        var users = Etcdserverpb_AuthUserListResponse()
        users.users = ["root", "a\nb"]
        #expect(try text(users, .columns) == "USERS\nroot\na\\nb\n")
    }

    @Test func eachResponseHasThem() {
        #expect(throws: CommandError.self) { try Etcdserverpb_RangeResponse.require(.table) }
        for format in OutputFormat.output.values {
            #expect(throws: Never.self) { try Etcdserverpb_RangeResponse.require(format) }
        }
    }
}
