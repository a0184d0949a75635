import CNGHTTP2

/// The stream of a plain HTTP request, as calls and connections see it.
protocol PageStream: AnyObject {
    var contentType: String? { get }
    /// The request is complete.
    func answer(body: [UInt8], headers: [(name: String, value: String)])
    /// The body is too long.
    func refuseBody()
    /// Submits the head of the answer. Without a provider there is no body.
    func submit(
        _ session: OpaquePointer, _ stream: Int32, _ provider: UnsafeMutablePointer<nghttp2_data_provider>?
    ) -> Int32
}
