/// Bytes that do not change while they are read, such as a file that is no longer written. Any thread.
package protocol ByteSource: AnyObject, Sendable {
    var byteCount: UInt64 { get }

    /// Fills `buffer` from `offset`. The whole range must lie within `byteCount`.
    func read(
        at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer
    ) throws(DiskError)
}

extension [UInt8] {
    /// `withUnsafeBytes` for a body that throws one type of error.
    package func withRawBytes<Result, Failure: Error>(
        _ body: (UnsafeRawBufferPointer) throws(Failure) -> Result
    ) throws(Failure) -> Result {
        try withUnsafeBufferPointer { buffer throws(Failure) in try body(UnsafeRawBufferPointer(buffer)) }
    }
}
