#if Metrics
    import CoreMetrics
#endif
#if Tracing
    import Tracing
#endif

/// Reports calls to swift-distributed-tracing and swift-metrics, as far as the package's traits include them. Spans follow
/// OpenTelemetry's conventions for RPC clients. No key and no value is reported.
enum Telemetry {
    /// Runs one call with all its attempts.
    ///
    /// - Parameter call: gets the options with the headers that carry the trace to the server.
    static func observe<Output>(
        _ method: Method, _ options: ClusterChannel.Options, _ call: (ClusterChannel.Options) async throws -> Output
    ) async throws -> Output {
        #if Tracing
            try await withSpan("\(method.service)/\(method.name)", ofKind: .client) { span in
                span.attributes["rpc.system"] = "grpc"
                span.attributes["rpc.service"] = method.service
                span.attributes["rpc.method"] = method.name
                var options = options
                InstrumentationSystem.tracer.inject(span.context, into: &options, using: HeaderInjector())
                do {
                    return try await measure(method) { try await call(options) }
                } catch {
                    span.attributes["rpc.grpc.status_code"] = Int(code(of: error).rawValue)
                    span.setStatus(SpanStatus(code: .error))
                    throw error
                }
            }
        #else
            try await measure(method) { try await call(options) }
        #endif
    }

    static func countRetry(of method: Method) {
        #if Metrics
            Counter(label: "moonraft_client_retries_total", dimensions: [("method", method.name)]).increment()
        #endif
    }

    private static func measure<Output>(_ method: Method, _ call: () async throws -> Output) async throws -> Output {
        #if Metrics
            let start = ContinuousClock.now
            var status = StatusCode.ok
            defer {
                let dimensions = [("method", method.name), ("code", "\(status)")]
                Timer(label: "moonraft_client_request_duration", dimensions: dimensions)
                    .recordNanoseconds(Int64((.now - start) / .nanoseconds(1)))
            }
            do {
                return try await call()
            } catch {
                status = code(of: error)
                throw error
            }
        #else
            try await call()
        #endif
    }

    private static func code(of error: any Error) -> StatusCode { (error as? CallError)?.code ?? .cancelled }
}

#if Tracing
    private struct HeaderInjector: Injector {
        func inject(_ value: String, forKey key: String, into options: inout ClusterChannel.Options) {
            options.headers.append((key.lowercased(), value))
        }
    }
#endif
