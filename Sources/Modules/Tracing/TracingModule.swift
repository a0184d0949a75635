import FoundationEssentials
import MoonraftAPI
import MoonraftMetrics
import MoonraftModuleKit
import MoonraftRPC
import MoonraftSettings
import MoonraftTOML

/// Exports the spans of sampled requests by OTLP.
package final class TracingModule: Module {
    package static let settings: [any SettingsSection] = [TracingSection()]

    /// Nil if tracing is off.
    private let exporter: TraceExporter?

    package static func check(_ settings: LoadedConfiguration, warn: (String) -> Void) throws {
        _ = try TracingOptions(settings, warn: warn)
    }

    package init(_ member: MemberHandle) throws {
        let options = try TracingOptions(member.settings.loaded) { member.logger.warning("\($0)") }
        exporter = options.map { TraceExporter($0, report: member.events.log) }
    }

    package func attach(to loop: LoopContext) { loop.tracer = exporter.map(LoopTracer.init) }

    package func writeMetrics(to out: inout Exposition) { exporter?.writeMetrics(to: &out) }

    /// Only after the node has stopped, because a collector that hangs must not delay a leader's hand-over.
    package func processEnds(_ ending: ProcessEnding) { if case .shutDown = ending { exporter?.stop() } }
}

private final class LoopTracer: CallTracer {
    private let exporter: TraceExporter
    private var sampler: Sampler

    init(_ exporter: TraceExporter) {
        self.exporter = exporter
        sampler = exporter.sampler
    }

    func beginTrace(of call: ServerCall, _ method: Method) -> (any CallTrace)? {
        let parent = call.metadata.withValue("traceparent", TraceContext.init) ?? nil
        return sampler.sample(parent: parent).map { SampledCall(call, method, $0, exporter) }
    }
}

extension TracingOptions {
    /// From the settings and the variables of this process; nil if tracing is off.
    ///
    /// Platforms set the variables for every program. So one that cannot be used is an error only if a setting asks for traces.
    init?(_ loaded: LoadedConfiguration, warn: (String) -> Void) throws(ConfigurationError) {
        do {
            try self.init(
                loaded.configuration[TracingSection()], memberName: loaded.configuration.member.name,
                isSet: { loaded.origin(of: $0) != .standard },
                environment: ProcessInfo.processInfo.environment)
        } catch {
            if loaded.configuration[TracingSection()].isEnabled { throw error }
            warn("no traces are exported: \(error)")
            return nil
        }
    }
}
