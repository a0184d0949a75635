// Property: the functions of the host do what docs/generated/functions.md says, exactly up to their limits.
// Method: scripts that try the values on both sides of each limit.

import MoonraftCryptography
import MoonraftMetrics
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime

@Suite struct FunctionLimitTests {
    private let fixture: PluginFixture

    init() throws {
        fixture = try PluginFixture()
    }

    @Test func warningsAndAnnotationsAreCountedAndCut() throws {
        let loop = try fixture.loop(
            hook: "admit_validate",
            body: """
                for i = 1, 8 do a:warn(('w'):rep(257)) end
                fails('more than 8', a.warn, a, 'w')
                for i = 1, 15 do a:annotate('n' .. i, true) end
                a:annotate(('n'):rep(257), ('v'):rep(257))
                fails('more than 16', a.annotate, a, 'more', 1)
                a:annotate('n1', 'again')
                """, head: PluginFixture.checks)
        // The second request starts without the notes of the first.
        for _ in 0..<2 {
            let warning = "p: " + String(repeating: "w", count: 256)
            #expect(loop.validate(put("/a"), alice) == .allow(warnings: Array(repeating: warning, count: 8)))
            let notes = try #require(loop.records.last?.detail?.annotations)
            #expect(notes.count == 16 && notes.first?.value == "again")
            #expect(notes.last?.name.count == 256 && notes.last?.value.count == 256)
        }
    }

    @Test(arguments: [("enforce", true), ("warn", true), ("audit", false)])
    func theModeAuditSendsNoWarnings(_ mode: String, _ warns: Bool) throws {
        let loop = try fixture.loop(hook: "authz", body: "a:warn('w')", binding: "mode = \"\(mode)\"")
        #expect(loop.authorize(put("/a"), alice) == .allow(warnings: warns ? ["p: w"] : []))
    }

    @Test func eachSetterIsForItsKindsOnly() throws {
        let loop = try fixture.loop(
            hook: "admit_mutate",
            body: """
                local found = {}
                for _, op in a:ops() do
                  for _, s in ipairs{ { 'value', 'new' }, { 'lease', 5 }, { 'key', 'k' }, { 'range_end', 'z' },
                    { 'limit', 0 } } do
                    if pcall(op['set_' .. s[1]], op, s[2]) then found[#found + 1] = op.kind .. '.' .. s[1] end
                  end
                end
                a:op(3):set_range_end(nil)
                fails('negative', a:op(2).set_limit, a:op(2), -1)
                a:warn(table.concat(found, ' '))
                """, head: PluginFixture.checks)
        var first = PluginOp(kind: .put, key: [1])
        first.ignoreValue = true
        first.ignoreLease = true
        var second = PluginOp(kind: .range, key: [1])
        second.limit = 9
        let compare = PluginOp(kind: .compare, key: [1])
        var request = PluginRequest(rpc: .txn, ops: [first, second, PluginOp(kind: .deleteRange, key: [1]), compare])
        let allowed =
            "put.value put.lease put.key range.key range.range_end range.limit delete_range.key delete_range.range_end"
        #expect(loop.mutate(&request, alice).decision == .allow(warnings: ["p: " + allowed]))
        var changed = PluginOp(kind: .put, key: [0x6B], value: Array("new".utf8))
        changed.lease = 5
        let range = PluginOp(kind: .range, key: [0x6B], rangeEnd: [0x7A])
        #expect(request.ops == [changed, range, PluginOp(kind: .deleteRange, key: [0x6B]), compare])
    }

    @Test func theKeysOfARevokedLeaseAreCountedButCannotBeChanged() throws {
        let loop = try fixture.loop(
            hook: "admit_mutate",
            body: "eq(a.lease_keys, 2) eq(#a, 2) fails('cannot be changed', a:op(1).set_key, a:op(1), 'k')",
            head: PluginFixture.checks)
        var request = PluginRequest(rpc: .leaseRevoke)
        request.attach(leaseKeys: [[1], [2]])
        #expect(loop.mutate(&request, alice) == (.allow, false))
    }

    @Test func aChangeSurvivesLaterPluginsThatChangeNothingThatCounts() throws {
        for (name, body) in [
            ("a", "req:op(1):set_value('a')"), ("b", "req:op(1):set_key('/b')"), ("c", "return req.key == '/k'"),
        ] {
            try fixture.package(
                name, manifest: "hooks = [\"admit_mutate\"]", lua: "return { admit_mutate = function(req) \(body) end }"
            )
        }
        let set = try fixture.load(
            """
            plugin = [
              { name = "a", order = 1 }, { name = "b", order = 2, mode = "audit" }, { name = "c", order = 3 },
            ]
            """)
        let loop = HookChain(set)
        var request = put("/k")
        #expect(loop.mutate(&request, alice) == (.allow, true))
        #expect(request == put("/k", "a"))
        #expect(loop.records.map(\.verdict.name) == ["changed", "changed", "allow"])
    }

    @Test func logLinesHaveTheirLevelAndAreCut() throws {
        try fixture.check(
            """
            log.debug('m') log.info('m') log.warn('m', { b = 1.5, a = true, c = {} }) log.error('m')
            local fields = {}
            for i = 1, 33 do fields[i .. ('n'):rep(64)] = ('v'):rep(1025) end
            log.info(('m'):rep(1025), fields)
            """)
        #expect(fixture.logged("m") == ["debug", "info", "warn a=true b=1.5 c={}", "error"])
        let last = try #require(fixture.log.all.last)
        #expect(last.plugin == "p" && last.message.count == 1024 && last.fields.count == 32)
        #expect(last.fields.allSatisfy { $0.name.count == 64 && $0.value.count == 1024 })
    }

    @Test func valuesOfEightBytesStayOutOfTexts() throws {
        let loop = try fixture.loop(hook: "admit_validate", body: "return false, a.value:sub(1, 16) .. '!'")
        for (value, text) in [("1234567", "1234567!"), ("12345678", "<value>!"), ("12345678901234567", "<value>!")] {
            #expect(loop.validate(put("/a", value), alice) == .deny(code: .invalidArgument, text: "plugin p: " + text))
        }
    }

    @Test func aKeyStaysInATextAlthoughAnIndexEntryHasItAsItsValue() throws {
        let loop = try fixture.loop(hook: "admit_validate", body: "return false, a:op(1).key")
        var request = put("/services/new", "some value")
        request.ops += put("/by-owner/ann/new", "/services/new").ops
        #expect(loop.validate(request, alice) == .deny(code: .invalidArgument, text: "plugin p: /services/new"))
    }

    @Test func theTwoClocksAreNotMixedUp() throws {
        fixture.environment.clock = PluginClock(now: { 86_400.5 }, monotonic: { 7 })
        try fixture.check(
            """
            eq(time.now(), 86400.5) eq(time.monotonic(), 7) eq(time.rfc3339(), '1970-01-02T00:00:00.500000Z')
            eq(time.date('UTC').day, 2) eq(time.date('UTC', -0.5).sec, 59) fails('out of range', time.rfc3339, 1e12)
            local days = {}
            for i = 3, 9 do local d = time.date('UTC', i * 86400) days[d.wday] = d.weekday end
            eq(table.concat(days, ' '), 'sunday monday tuesday wednesday thursday friday saturday')
            """)
    }

    @Test func aScriptChangesMetricsAsTheirKindsAllow() throws {
        let loop = try fixture.check(
            """
            metric.c_total:inc(0, 'a', 'b') metric.c_total:inc(nil, 'a', 'b') metric.c_total:inc(2, 'ab', '')
            metric.c_total:inc(3, ('l'):rep(129), 7) fails('has 2 labels, got 3', metric.c_total.inc, metric.c_total,
              1, 'a', 'b', 'c')
            fails('is a counter', metric.c_total.set, metric.c_total, 1, 'a', 'b')
            metric.g:set(5) metric.g:set(2) fails('finite', metric.g.inc, metric.g, math.huge)
            for _, v in ipairs{ 1, 1.5, 2, 2.5 } do metric.h:observe(v) end
            """, capabilities: "\"metrics\"",
            manifest: """
                metrics.c_total = { type = "counter", labels = ["x", "y"], help = "Help." }
                metrics.g = { type = "gauge" }
                metrics.h = { type = "histogram", buckets = [1, 2] }
                metrics.unused = { type = "gauge" }
                """)
        var page = Exposition()
        for family in loop.set.metricFamilies() { page.write(family) }
        #expect(
            page.text.replacing("moonraft_", with: "").replacing(" \n", with: "\n") == """
                # HELP c_total Help.
                # TYPE c_total counter
                c_total{plugin="p",x="a",y="b"} 1
                c_total{plugin="p",x="ab",y=""} 2
                c_total{plugin="p",x="\(String(repeating: "l", count: 128))",y="7"} 3
                # HELP g
                # TYPE g gauge
                g{plugin="p"} 2
                # HELP h
                # TYPE h histogram
                h_bucket{plugin="p",le="1"} 1
                h_bucket{plugin="p",le="2"} 3
                h_bucket{plugin="p",le="+Inf"} 4
                h_sum{plugin="p"} 7
                h_count{plugin="p"} 4
                # HELP unused
                # TYPE unused gauge

                """)
    }

    @Test func functionsOfMissingCapabilitiesAreAbsent() throws {
        let modules = [
            "kv.read": "kv lease", "file.append": "sink", "network": "sink", "store": "store limit", "state": "state",
            "jwt": "jwt", "bcrypt": "bcrypt",
        ]
        for (capability, expected) in modules {
            try fixture.check(
                """
                local found = {}
                for _, name in ipairs{ 'kv', 'lease', 'sink', 'store', 'limit', 'state', 'jwt', 'bcrypt' } do
                  local ok, module = pcall(function() return _ENV[name] end)
                  if ok and module then found[#found + 1] = name end
                end
                eq(table.concat(found, ' '), '\(expected)')
                """, capabilities: "\"\(capability)\"")
        }
    }

    @Test func everyOptionOfATokenCheckCounts() throws {
        let secret = String(repeating: "k", count: 32)
        let claims = #"{"iss":"me","aud":"kv","iat":1699999000,"exp":1699999990,"list":[true,null,0.5]}"#
        let token = JWTSigningKey.secret(Array(secret.utf8)).token(
            header: #"{"alg":"HS256"}"#, claims: claims, algorithm: .hs256)
        try fixture.package(
            "p",
            manifest: """
                hooks = ["init", "authz"]
                capabilities = ["jwt"]
                config.key = { type = "string", secret = true, default = "\(secret)" }
                """,
            lua: """
                \(PluginFixture.checks)
                local keys, token = nil, '\(token ?? "")'
                local function why(options) return select(2, jwt.verify(token, keys, options)) end
                return { init = function(conf) keys = jwt.keys(conf.key, { algorithms = { 'HS256' } }) end,
                authz = function()
                  eq(json.encode(jwt.verify(token, keys).list), '[true,null,0.5]')
                  eq(why{ issuer = 'me', audience = 'kv', leeway = 11, max_age = 990, require = { 'iat' } }, nil)
                  eq(why{ issuer = 'kv' }, 'the issuer is not accepted')
                  eq(why{ audience = 'me' }, 'the audience is not accepted')
                  eq(why{ leeway = 10 }, 'the token has expired') eq(why{ max_age = 940 }, 'the token is too old')
                  eq(why{ require = { 'iat', 'sub' } }, 'the claim sub is missing')
                  fails('unknown option', why, { isuer = 'me' })
                end }
                """)
        let loop = HookChain(try fixture.load("[[plugin]]\nname = \"p\""))
        #expect(loop.authorize(put("/a"), alice) == .allow, "\(loop.records.last?.detail?.text ?? "")")
    }
}
