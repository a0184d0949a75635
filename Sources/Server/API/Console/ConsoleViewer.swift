import FoundationEssentials
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftWire

/// `Console.Viewer`: what the caller may see. The console then makes no call that is sure to be denied.
enum ConsoleViewer {
    static func serve(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        guard request.context.options.http.hasConsole else { throw RPCStatus.consoleIsOff }
        request.admit(.consoleViewer, message) { request, _ in
            let ranges = request.user?.permissions.readableRanges ?? [([0], [0])]
            var response = Moonraftpb_ConsoleViewerResponse()
            response.administrator = request.isFromAdministrator
            response.readable = ranges.map { range in
                .with { ($0.key, $0.rangeEnd) = (Data(range.key), Data(range.rangeEnd)) }
            }
            response.secretPrefixes = (request.path.gate?.secrets.prefixes ?? [])
                .filter { prefix in ranges.contains { KeyMatch.touches($0.key, $0.rangeEnd, prefix) } }.map { Data($0) }
            request.respond(encodeMessage(response))
        }
    }
}

extension RPCStatus {
    static let consoleIsOff = RPCStatus(.unimplemented, "moonraft: the console is switched off; see clients.console")
}
