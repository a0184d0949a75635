import Testing

@testable import MoonraftSettings
@testable import MoonraftTracing

@Suite struct TracingTests {
    private static let trace = "0af7651916cd43dd8448eb211c80319c"
    private static let export = "/opentelemetry.proto.collector.trace.v1.TraceService/Export"

    @Test func everyFlagOfEtcdIsKnown() {
        let table = SettingTable(adding: [TracingSection()])
        let flags = """
            distributed-tracing-address distributed-tracing-instance-id distributed-tracing-sampling-rate
            distributed-tracing-service-name enable-distributed-tracing experimental-distributed-tracing-address
            experimental-distributed-tracing-instance-id experimental-distributed-tracing-sampling-rate
            experimental-distributed-tracing-service-name experimental-enable-distributed-tracing
            """
        for name in flags.split(whereSeparator: \.isWhitespace).map(String.init) {
            #expect(table.byFlag[name] != nil && !EtcdFlags.isKnown(name), "--\(name)")
        }
    }

    private func context(_ header: String) -> TraceContext? { Array(header.utf8).withUnsafeBytes(TraceContext.init) }

    private func options(_ arguments: [String] = [], _ environment: [String: String] = [:]) throws -> TracingOptions? {
        let loaded = try LoadedConfiguration(
            arguments: arguments, environment: environment, table: SettingTable(adding: [TracingSection()]))
        return try TracingOptions(
            loaded.configuration[TracingSection()], memberName: loaded.configuration.member.name,
            isSet: { loaded.origin(of: $0) != .standard }, environment: environment)
    }

    @Test func aTraceparentNamesTheTraceAndTheCaller() throws {
        let parent = try #require(context("00-\(Self.trace)-b7ad6b7169203331-01"))
        #expect(parent.traceText == Self.trace && parent.parentID == 0xb7ad_6b71_6920_3331 && parent.isSampled)
        #expect(context("01-\(Self.trace)-b7ad6b7169203331-00-more")?.isSampled == false)
    }

    @Test(arguments: [
        "", "00-\(trace)-b7ad6b7169203331-0", "00-\(trace)-b7ad6b7169203331-01-more", "ff-\(trace)-b7ad6b7169203331-01",
        "00-\(trace.uppercased())-b7ad6b7169203331-01", "00-\(trace)-0000000000000000-01",
    ])
    func aMalformedTraceparentIsIgnored(header: String) { #expect(context(header) == nil) }

    @Test(arguments: [0, 0.01, 0.7, 1])
    func requestsWithoutACallerAreSampledAtTheRate(ratio: Double) {
        var sampler = Sampler(ratio: ratio, followsParent: true)
        let sampled = (0..<100_000).count { _ in sampler.sample(parent: nil) != nil }
        #expect(abs(Double(sampled) - ratio * 100_000) <= ratio * 15_000)
    }

    @Test func theCallerDecidesUnlessTheSamplerIgnoresIt() {
        let unsampled = context("00-\(Self.trace)-b7ad6b7169203331-00")
        var following = Sampler(ratio: 1, followsParent: true)
        var always = Sampler(ratio: 1, followsParent: false)
        #expect(following.sample(parent: unsampled) == nil && always.sample(parent: unsampled) == unsampled)
    }

    @Test func theFlagsOfEtcdHaveItsDefaults() throws {
        #expect(try options() == nil)
        let found = try #require(try options(["--experimental-enable-distributed-tracing", "--name=m1"]))
        #expect(found.routes == [.init(url: "http://localhost:4317" + Self.export, isGRPC: true)])
        #expect(found.sampler == Sampler(ratio: 0, followsParent: true))
        #expect(found.resource == ["service.name": "etcd", "service.instance.id": "m1"])
    }

    @Test func theVariablesAloneEnableTracingAndAFlagOverridesThem() throws {
        let environment = [
            "OTEL_EXPORTER_OTLP_ENDPOINT": "https://collector.example:4318/base", "OTEL_SERVICE_NAME": "store",
            "OTEL_EXPORTER_OTLP_HEADERS": "authorization=Bearer%20a, tenant=b",
        ]
        let found = try #require(try options([], environment))
        #expect(found.routes == [.init(url: "https://collector.example:4318/base/v1/traces", isGRPC: false)])
        #expect(
            found.headers == ["authorization": "Bearer a", "tenant": "b"] && found.resource["service.name"] == "store")
        #expect(found.sampler == Sampler(ratio: 1, followsParent: true))
        #expect(try options(["--distributed-tracing-service-name=own"], environment)?.resource["service.name"] == "own")
        #expect(try options(["--enable-distributed-tracing=false"], environment) == nil)
    }

    @Test(arguments: [
        ("OTEL_EXPORTER_OTLP_PROTOCOL", "http/json"), ("OTEL_TRACES_SAMPLER", "xray"),
        ("OTEL_EXPORTER_OTLP_HEADERS", "token"),
        ("OTEL_EXPORTER_OTLP_CERTIFICATE", "/no/such/file"), ("OTEL_EXPORTER_OTLP_ENDPOINT", "ftp://collector"),
    ])
    func anErrorNamesTheVariableButNotItsValue(name: String, value: String) {
        let error = #expect(throws: (any Error).self) { try options(["--enable-distributed-tracing"], [name: value]) }
        let text = error.map { "\($0)" } ?? ""
        #expect(text.contains(name) && !text.contains(value))
    }
}
