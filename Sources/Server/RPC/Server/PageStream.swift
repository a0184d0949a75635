/// The stream of a plain HTTP request, as calls and connections see it.
protocol PageStream: AnyObject {
    var contentType: String? { get }
    /// The request is complete.
    func answer(body: [UInt8], headers: [(name: String, value: String)])
    /// The body is too long.
    func refuseBody()
    /// The status and headers of the answer.
    func responseHead() -> HeaderList
}
