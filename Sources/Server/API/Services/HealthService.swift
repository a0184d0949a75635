// grpc.health.v1.Health. As in etcd, only the empty service name has a status. It means the whole server.

import MoonraftRPC
import MoonraftWire
import SwiftProtobuf

/// The gRPC health service.
enum HealthService {
    static func check(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let check: Grpc_Health_V1_HealthCheckRequest = try decodeMessage(message)
        guard check.service.isEmpty else { throw RPCStatus(.notFound, "unknown service") }
        request.respond(encodeResponse(.serving))
    }

    private static func encodeResponse(_ status: Grpc_Health_V1_HealthCheckResponse.ServingStatus) -> [UInt8] {
        var response = Grpc_Health_V1_HealthCheckResponse()
        response.status = status
        return encodeMessage(response)
    }

    /// Sends the status once, because it does not change while the server runs. Sends `NOT_SERVING` when the server
    /// stops.
    final class Watch: CallHandler {
        private var hasRequest = false

        func received(_ message: UnsafeRawBufferPointer, _ call: ServerCall) {
            if hasRequest { return }
            hasRequest = true
            do throws(RPCStatus) {
                let request: Grpc_Health_V1_HealthCheckRequest = try decodeMessage(message)
                call.send(HealthService.encodeResponse(request.service.isEmpty ? .serving : .serviceUnknown))
            } catch {
                call.finish(error)
            }
        }

        func draining(_ call: ServerCall) {
            call.send(HealthService.encodeResponse(.notServing))
            call.finish(.serverStopped)
        }

        func closed(_ call: ServerCall) {}
    }
}
