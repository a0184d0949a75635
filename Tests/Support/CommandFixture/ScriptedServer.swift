import FoundationEssentials
import MoonraftBase
import MoonraftRPC
import MoonraftWire
import NIOPosix
import SwiftProtobuf
import Synchronization
import Testing

/// A server that notes every request and responses as a test has scripted it. Messages are written in protobuf's text
/// format, with single quotes.
final class ScriptedServer {
    struct Response: Sendable, ExpressibleByStringInterpolation {
        var texts: [String] = []
        /// Messages that follow those of `texts`.
        var encoded: [[UInt8]] = []
        /// Nil leaves the stream open.
        var status: RPCStatus? = .ok
        var trailers: [(String, String)] = []

        init(stringLiteral text: String) { texts = [text] }

        init(
            _ texts: [String] = [], encoded: [[UInt8]] = [], then status: RPCStatus? = .ok,
            trailers: [(String, String)] = []
        ) {
            self.texts = texts
            self.encoded = encoded
            self.status = status
            self.trailers = trailers
        }

        static func rejection(_ text: String, _ code: RPCCode = .failedPrecondition) -> Response {
            Response(then: RPCStatus(code, text))
        }
    }

    private struct State {
        var responses: [String: [Response]] = [:]
        var pages: [String: (status: Int, body: String)] = [:]
        var calls: [String] = []
        var messages: [String: [[UInt8]]] = [:]
    }

    private final class Script: Sendable {
        let state = Mutex(State())
    }

    let endpoint: String
    private let server: RPCServer
    private let script: Script

    init(adding methods: [ScriptedMethod] = []) throws {
        let script = Script()
        self.script = script
        server = try RPCServer(group: MultiThreadedEventLoopGroup.singleton) { _ in
            let routes = (ScriptedMethod.all + methods).enumerated().map { number, method in
                Route(method.path, MethodID(rawValue: number), .stream { _ in Handler(method, script) })
            }
            return LoopServices(routes: RouteTable(routes)) { request, _, responder in
                let page = script.state.withLock { state in
                    state.calls.append("\(request.method) \(request.uri)")
                    return state.pages[request.uri] ?? (404, "no such page\n")
                }
                responder.respond(page.status, body: Array(page.body.utf8))
            }
        }
        endpoint = "127.0.0.1:\(try server.bind(host: "127.0.0.1", port: 0)?.port ?? 0)"
    }

    deinit { try? server.close() }

    /// The responses to the next requests of a method. The last one is repeated. Without any, the response is empty.
    func on(_ method: String, _ responses: Response...) { script.state.withLock { $0.responses[method] = responses } }

    func serve(_ path: String, _ body: String, status: Int = 200) {
        script.state.withLock { $0.pages[path] = (status, body) }
    }

    /// The requests since the last look, each with its method, its fields and its metadata.
    func calls() -> [String] {
        script.state.withLock { state in
            defer { state.calls = [] }
            return state.calls
        }
    }

    /// All requests of a method as they were sent.
    func messages(_ method: String) -> [[UInt8]] { script.state.withLock { $0.messages[method] ?? [] } }

    private final class Handler: CallHandler {
        private let method: ScriptedMethod
        private let script: Script

        init(_ method: ScriptedMethod, _ script: Script) {
            self.method = method
            self.script = script
        }

        func received(_ message: UnsafeRawBufferPointer, _ call: ServerCall) {
            let bytes = [UInt8](message)
            let metadata = call.metadata.strings
                .filter { ["token", "moonraft-snapshot-format"].contains($0.name) }
                .map { "[\($0.name)=\($0.value)]" }
            let fields = method.describe(bytes).replacing("\"", with: "'").split(whereSeparator: \.isWhitespace)
            let line = ([method.name] + fields.map(String.init) + metadata).joined(separator: " ")
            let response: Response = script.state.withLock {
                [name = method.name, unscripted = method.unscripted] state in
                state.calls.append(line)
                state.messages[name, default: []].append(bytes)
                let responses = state.responses[name] ?? []
                if responses.count > 1 { state.responses[name] = Array(responses.dropFirst()) }
                if responses.isEmpty, let message = unscripted?(bytes) { return Response(encoded: [message]) }
                return responses.first ?? ""
            }
            for text in response.texts {
                do {
                    call.send(try method.encode(text))
                } catch {
                    return call.finish(RPCStatus(.internal, "\(text) is no answer to \(method.name)"))
                }
            }
            for message in response.encoded { call.send(message) }
            if let status = response.status { call.finish(status, trailers: response.trailers) }
        }

        func closed(_ call: ServerCall) {}
    }
}
