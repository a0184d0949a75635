/// Lines on their way to a receiver. Each ends with a newline.
struct Parcel: Sendable, Equatable {
    var bytes: [UInt8] = []
    var count = 0
    /// Tells the parcels of a backlog that was cleared in the meantime.
    var epoch = 0

    /// Calls `body` with each line, without its newline.
    func forEach(_ body: (UnsafeRawBufferPointer) -> Void) {
        bytes.withUnsafeBytes { bytes in
            var start = 0
            while let end = bytes.newline(from: start) {
                body(UnsafeRawBufferPointer(rebasing: bytes[start..<end]))
                start = end + 1
            }
        }
    }
}

/// What became of a parcel.
enum ParcelOutcome: Sendable, Equatable {
    /// The receiver has the first lines.
    case received(Int)
    /// The receiver can be reached, but does not want these lines.
    case refused(String)
    /// Nothing was received, as far as one knows. The receiver may say how many seconds to wait.
    case failed(String, after: Double?)
    /// The receiver is slower than we are. Try again after some seconds.
    case busy(Double)
}

/// Brings parcels to a receiver. Confined to the event loop of its courier.
protocol Carrier: AnyObject {
    /// Sends one parcel and calls `done` once, at the latest after the timeout. There is never a second parcel before
    /// that.
    func send(_ parcel: Parcel, _ done: @escaping (ParcelOutcome) -> Void)
    /// Ends the connection, until the next parcel. A parcel that is underway gets no outcome.
    func close()
}

extension UnsafeRawBufferPointer {
    /// The place of the next newline.
    func newline(from start: Int) -> Int? {
        guard let base = baseAddress, start < count,
            let found = memchr(base + start, 0x0A, count - start)
        else { return nil }
        return UnsafeRawPointer(found) - base
    }
}

#if canImport(Glibc)
    import Glibc
#endif
