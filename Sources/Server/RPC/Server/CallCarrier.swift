/// Stands between a call and a client that does not speak gRPC, such as one that sends JSON over HTTP/1.1.
///
/// It gives the call the messages of the request, and takes those of the answer. Everything else is as for other calls:
/// routes, deadlines, limits, metrics. Only the call's loop uses it.
package protocol CallCarrier: AnyObject {
    /// Whether the client takes more. After false, tell `ServerCall.carrierIsWritable` when it does.
    var isWritable: Bool { get }
    /// Takes one message of the answer. The bytes are valid only until the method returns.
    func send(_ message: UnsafeRawBufferPointer)
    /// The call has ended. Comes once, after all messages, unless the carrier has cancelled the call.
    func finish(_ status: RPCStatus, trailers: [(String, String)])
}
