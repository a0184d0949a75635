// Errors in the form of etcd's JSON gateway.

import RPC
import Text

extension RPCStatus {
    /// The HTTP status of an answer with this code.
    var httpStatus: Int {
        switch code {
        case .ok: 200
        case .cancelled: 499
        case .invalidArgument, .failedPrecondition, .outOfRange: 400
        case .deadlineExceeded: 504
        case .notFound: 404
        case .alreadyExists, .aborted: 409
        case .permissionDenied: 403
        case .unauthenticated: 401
        case .resourceExhausted: 429
        case .unimplemented: 501
        case .unavailable: 503
        case .unknown, .internal, .dataLoss: 500
        }
    }

    /// Clients of etcd 3.5 read `error`, later ones `message`.
    func writeJSON(to out: TextBuffer) {
        out.add("{\"error\":")
        out.add(json: message)
        out.add(",\"code\":")
        out.add(decimal: UInt64(code.rawValue))
        out.add(",\"message\":")
        out.add(json: message)
        out.add(byte: UInt8(ascii: "}"))
    }

    /// The error that ends a stream: the fields of 3.5 and of later versions in one object.
    func writeStreamJSON(to out: TextBuffer) {
        out.add("{\"error\":{\"grpc_code\":")
        out.add(decimal: UInt64(code.rawValue))
        out.add(",\"http_code\":")
        out.add(decimal: UInt64(httpStatus))
        out.add(",\"code\":")
        out.add(decimal: UInt64(code.rawValue))
        out.add(",\"message\":")
        out.add(json: message)
        out.add("}}")
    }
}
