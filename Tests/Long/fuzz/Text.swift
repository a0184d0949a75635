// JSON, tokens, audit files, times, and what moonctl reads.

import MoonraftAuditSearch
import MoonraftAuditView

@testable import MoonraftCryptography
@testable import MoonraftPluginSinks
@testable import MoonraftPluginTools
@testable import MoonraftRPC
@testable import MoonraftText
@testable import moonctl
@testable import MoonraftTracing

func textHarnesses() throws -> [Harness] {
    let secret = bytes("0123456789abcdef")
    let keys = try JWTKeySet(secret: secret, algorithms: [.hs256])
    let point = String(repeating: "A", count: 42) + "E"
    let keySet = #"{"keys":[{"kty":"OKP","crv":"Ed25519","use":"sig","kid":"a","x":"\#(point)"},{"kty":"EC"}]}"#
    let zone = (try? contents(of: "/usr/share/zoneinfo/Asia/Tokyo")).map { [$0] } ?? []
    let times: [Int64] = [-1 << 40, 0, 1_700_000_000, 1 << 40]
    return [
        Harness("JSON", seeds: [bytes(#"{"a":[1,-2.5e3,"\u00e9\n",true,null],"b":{}}"#)]) {
            _ = try MoonraftText.JSONValue.parse($0, .lenient)
            _ = try MoonraftText.JSONValue.parse($0)
        },
        Harness("key set", seeds: [bytes(keySet)]) { _ = try JWTKeySet(file: $0, algorithms: nil) },
        Harness(
            "token", seeds: [joined([bytes(#"{"alg":"HS256","kid":"a"}"#), bytes(#"{"exp":9,"iat":1,"aud":["a"]}"#)])]
        ) {
            input in
            var options = JWTOptions()
            options.audience = "a"
            options.maxAge = 60
            _ = try? keys.verify(input, options, now: 2)
            // With a valid signature, so the claims are read.
            let signed = bytes(parts(input, count: 2).map(Base64URL.encode).joined(separator: "."))
            let signature = signed.withUnsafeBytes { JWTAlgorithm.hs256.hmacKey(secret).code($0).bytes }
            _ = try keys.verify(signed + bytes("." + Base64URL.encode(signature)), options, now: 2)
        },
        try auditHarness(),
        Harness("time zone", seeds: zone) { input in
            let rules = try accepted(TimeZoneRules(input))
            for time in times { _ = rules.offset(at: time) }
        },
        Harness("yearly rule", texts: ["CET-1CEST,M3.5.0,M10.5.0/3"]) { text in
            let rule = try accepted(YearlyRule(text))
            for time in times { _ = rule.offset(at: time) }
        },
        Harness("timestamp", texts: ["2023-11-14T22:13:20.25+01:00"]) { text in
            _ = Timestamp.rfc3339(try accepted(Timestamp.parse(text)))
        },
        raw("Base64 and percent", [bytes("YWI="), bytes("a%20+")]) { input in
            _ = (Base64.decode(input), Base64URL.decode(input), Percent.decode(Array(input), plusIsSpace: true))
        },
        Harness("transaction text", seeds: [bytes(#"mod("a\x00") > "1""#)]) { input in
            _ = try? TxnText.words(input)
            _ = try TxnText.compare(input)
        },
        raw("trace context", [bytes("00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01")]) {
            _ = try accepted(TraceContext(traceparent: $0)).traceText
        },
        Harness("cron", texts: ["*/5 1-3,7 * jan mon-fri"]) { text in
            let zone = try accepted(zone.first.flatMap { TimeZoneRules($0) })
            _ = try CronExpression(text).next(after: 1_700_000_000, in: zone)
        },
    ]
}

private func auditHarness() throws -> Harness {
    let path = try emptyDirectory("audit") + "/audit.log"
    let record = #"""
        {"time":"2023-11-14T22:13:20.250000Z","id":"r1","stage":"completed","rpc":"Put","user":"alice","roles":["w"],\#
        "ops":[{"kind":"put","key":"/a","range_end":"/b","value_size":1}],"allowed":false,"code":7,"plugins":[{"id":"p"}]}
        """#
    var chain = HashChain(key: nil)
    let file = TextBuffer()
    for _ in 0..<2 {
        try check(bytes(record).withUnsafeBytes { chain.append($0, to: file) })
        file.add("\n")
    }
    var queries = [AuditQuery](repeating: AuditQuery(), count: 6)
    queries[0].user = "alice"
    queries[0].since = "2023"
    queries[1].prefix = Array("/a".utf8)
    queries[2].plugin = "p"
    queries[3].isRejected = true
    queries[4].isWrite = true
    queries[5].rpc = "put"
    return Harness("audit file", seeds: [file.copy]) { input in
        try write(input, to: path)
        for search in queries.map(AuditSearch.init) {
            try? search.search([path]) { _ in }
            _ = try? search.newest(in: path, maxLines: 2, maxBytes: 4096) { false }
        }
        let lines = input.split(separator: 0x0A).map(Array.init)
        for row in AuditView.rows(lines) { _ = (AuditView.line(row), AuditView.details(row)) }
        for line in lines { _ = try? RecordedRequest(audit: MoonraftText.JSONValue.parse(line), place: "file") }
        _ = try? lastLine(path)
        _ = try ChainVerifier.verify([[path]], keys: [])
    }
}
