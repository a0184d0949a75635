import FoundationEssentials
import MoonraftSettings
import MoonraftTOML
import MoonraftText

/// Where traces go and which are sampled: from the settings, and where they are not set, from OpenTelemetry's variables
/// (opentelemetry.io/docs/specs/otel/configuration/sdk-environment-variables).
struct TracingOptions: Sendable, Equatable {
    /// A way to reach the collector.
    struct Route: Sendable, Equatable {
        let url: String
        let isGRPC: Bool
    }

    /// Two if nothing names the protocol, because OpenTelemetry's libraries differ in their default.
    private(set) var routes: [Route] = []
    private(set) var sampler = Sampler(ratio: 0, followsParent: true)
    /// They may hold credentials.
    private(set) var headers: [String: String] = [:]
    private(set) var resource: [String: String] = [:]
    private(set) var authoritiesFile: String?
    private(set) var certificateFile: String?
    private(set) var keyFile: String?
    private(set) var timeoutSeconds = 10

    /// Nil if tracing is off.
    ///
    /// - Parameter isSet: whether the operator has set the setting with this key.
    init?(
        _ settings: SectionValues<TracingSection>, memberName: String, isSet: (String) -> Bool,
        environment: [String: String]
    ) throws(ConfigurationError) {
        let variables = Variables(all: environment)
        let isRequested =
            variables.exporter("ENDPOINT") != nil && (variables["OTEL_TRACES_EXPORTER"] ?? "otlp") == "otlp"
        guard isSet("tracing.enabled") ? settings.isEnabled : isRequested,
            variables["OTEL_SDK_DISABLED"]?.lowercased() != "true"
        else { return nil }

        routes = try Self.routes(settings.address, isSet: isSet("tracing.address"), variables)
        if isSet("tracing.sampling-rate") || (settings.isEnabled && variables["OTEL_TRACES_SAMPLER"] == nil) {
            sampler = Sampler(ratio: Double(settings.samplesPerMillion) / 1e6, followsParent: true)
        } else {
            sampler = try Self.sampler(variables)
        }

        resource = try variables.pairs("OTEL_RESOURCE_ATTRIBUTES")
        let name = isSet("tracing.service-name") ? nil : variables["OTEL_SERVICE_NAME"] ?? resource["service.name"]
        resource["service.name"] = name ?? settings.serviceName
        resource["service.instance.id"] =
            settings.instanceID.isEmpty
            ? resource["service.instance.id"] ?? memberName : settings.instanceID

        headers = try variables.pairs(variables.exporterName("HEADERS"))
        authoritiesFile = try variables.file("CERTIFICATE")
        certificateFile = try variables.file("CLIENT_CERTIFICATE")
        keyFile = try variables.file("CLIENT_KEY")
        if let text = variables.exporter("TIMEOUT") {
            guard let milliseconds = Int(text), (1...3_600_000).contains(milliseconds) else {
                throw variables.error(variables.exporterName("TIMEOUT"), expected: "milliseconds from 1 to 3600000")
            }
            timeoutSeconds = (milliseconds + 999) / 1000
        }
    }

    private static func routes(_ address: String, isSet: Bool, _ variables: Variables) throws(ConfigurationError)
        -> [Route]
    {
        let variable = isSet ? nil : variables.exporter("ENDPOINT")
        let text = variable ?? address
        let hasScheme = text.contains("://")
        // etcd never uses TLS for an address without a scheme.
        let isSecure =
            variables.exporter("CERTIFICATE") != nil || variables.exporter("INSECURE")?.lowercased() == "false"
        guard var url = URLComponents(string: hasScheme ? text : "\(isSecure ? "https" : "http")://\(text)"),
            ["http", "https"].contains(url.scheme), url.host?.isEmpty == false, url.user == nil
        else {
            throw ConfigurationError(
                message: "\(variable == nil ? "tracing.address" : variables.exporterName("ENDPOINT")): "
                    + "expected HOST:PORT, or an http:// or https:// URL without a user")
        }
        let hasPath = url.path.count > 1
        // Only the variable for traces has the whole path.
        if variable == nil || variables["OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"] == nil, !url.path.hasSuffix("/v1/traces")
        {
            url.path += url.path.hasSuffix("/") ? "v1/traces" : "/v1/traces"
        }
        let http = Route(url: url.string ?? text, isGRPC: false)
        url.path = "/opentelemetry.proto.collector.trace.v1.TraceService/Export"
        let grpc = Route(url: url.string ?? text, isGRPC: true)
        switch variables.exporter("PROTOCOL") {
        case "grpc": return [grpc]
        case "http/protobuf": return [http]
        case nil: return !hasScheme ? [grpc] : hasPath ? [http] : url.port == 4318 ? [http, grpc] : [grpc, http]
        default: throw variables.error(variables.exporterName("PROTOCOL"), expected: "grpc or http/protobuf")
        }
    }

    private static func sampler(_ variables: Variables) throws(ConfigurationError) -> Sampler {
        let name = variables["OTEL_TRACES_SAMPLER"] ?? "parentbased_always_on"
        let followsParent = name.hasPrefix("parentbased_")
        switch name.trimmingPrefix("parentbased_") {
        case "always_on": return Sampler(ratio: 1, followsParent: followsParent)
        case "always_off": return Sampler(ratio: 0, followsParent: followsParent)
        case "traceidratio":
            guard let ratio = Double(variables["OTEL_TRACES_SAMPLER_ARG"] ?? "1"), (0...1).contains(ratio) else {
                throw variables.error("OTEL_TRACES_SAMPLER_ARG", expected: "a number from 0 to 1")
            }
            // The sampler divides by the ratio.
            return Sampler(ratio: ratio < 1e-12 ? 0 : ratio, followsParent: followsParent)
        default:
            throw variables.error(
                "OTEL_TRACES_SAMPLER", expected: "always_on, always_off or traceidratio, optionally after parentbased_")
        }
    }
}

/// The environment, in which an empty variable counts as unset. Errors never repeat a value, because it may be a credential.
private struct Variables {
    let all: [String: String]

    subscript(name: String) -> String? { all[name].flatMap { $0.isEmpty ? nil : $0 } }

    /// The variable for traces takes precedence over the one for all signals.
    func exporterName(_ suffix: String) -> String {
        let own = "OTEL_EXPORTER_OTLP_TRACES_\(suffix)"
        return self[own] == nil ? "OTEL_EXPORTER_OTLP_\(suffix)" : own
    }

    func exporter(_ suffix: String) -> String? { self[exporterName(suffix)] }

    func file(_ suffix: String) throws(ConfigurationError) -> String? {
        guard let path = exporter(suffix) else { return nil }
        guard FileManager.default.isReadableFile(atPath: path) else {
            throw error(exporterName(suffix), expected: "a file that can be read")
        }
        return path
    }

    /// Reads `a=1,b=2`, whose values are percent-encoded.
    func pairs(_ name: String) throws(ConfigurationError) -> [String: String] {
        var pairs: [String: String] = [:]
        for pair in (self[name] ?? "").split(separator: ",") {
            let parts = pair.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
                .map(Self.decoded)
            guard parts.count == 2, let key = parts[0], let value = parts[1], !key.isEmpty,
                (key + value).utf8.allSatisfy({ $0 >= 0x20 })
            else { throw error(name, expected: "NAME=VALUE pairs with commas between them") }
            pairs[key] = value
        }
        return pairs
    }

    /// Without the blanks around it. Nil if the encoding is invalid.
    private static func decoded(_ text: Substring) -> String? {
        let isBlank: (Character) -> Bool = { $0.isWhitespace && !$0.isNewline }
        var text = text.drop(while: isBlank)
        while text.last.map(isBlank) == true { text.removeLast() }
        return Percent.decodeStrictly(Array(text.utf8))
    }

    func error(_ name: String, expected: String) -> ConfigurationError {
        ConfigurationError(message: "\(name): expected \(expected)")
    }
}

struct TracingSection: SettingsSection {
    let summary = "Traces of requests. OpenTelemetry's variables apply where these are not set."

    let isEnabled = Setting.boolean(
        "tracing.enabled", flag: "enable-distributed-tracing",
        """
        Exports the spans of sampled requests by OTLP. The variable OTEL_EXPORTER_OTLP_ENDPOINT enables it too.
        """)
    let address = Setting.string(
        "tracing.address", default: "localhost:4317", flag: "distributed-tracing-address",
        """
        The collector, as HOST:PORT for gRPC without TLS, or as an http:// or https:// URL.
        """)
    let serviceName = Setting.string(
        "tracing.service-name", default: "etcd", flag: "distributed-tracing-service-name",
        """
        The name of the service in traces. It should be the same on all members.
        """)
    let instanceID = Setting.string(
        "tracing.instance-id", flag: "distributed-tracing-instance-id",
        """
        The name of this member in traces. Empty means member.name.
        """)
    let samplesPerMillion = Setting.integer(
        "tracing.sampling-rate", default: 0, in: 0...1_000_000, unit: "requests per million",
        flag: Setting.Flag("distributed-tracing-sampling-rate", beyondBounds: .error),
        """
        How many of the requests without a traceparent begin a trace. The others are traced if their caller says so.
        """)
}
