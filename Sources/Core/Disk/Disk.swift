/// The file operations that the log and received snapshots need.
///
/// The write-ahead log only accesses the disk through this protocol. A test or the simulator can therefore use a disk
/// that loses, tears or fails writes. An implementation must keep these rules:
///
/// - After `synchronize` returns, everything written to the file before is durable.
/// - After a crash, any subset of the 512-byte sectors written since the last `synchronize` may be on the disk.
/// - The effect of `open(.createNew)`, `rename` or `remove` on a directory is durable only after
///   `synchronizeDirectory`.
/// - Interrupted and short system calls are continued. A call completes or throws.
///
/// One thread at a time may use a file.
package protocol Disk: AnyObject {
    /// Creates a directory with mode 0700 and its missing parents, unless it exists.
    func createDirectory(_ path: String) throws(DiskError)

    /// The names in a directory, sorted, without "." and "..".
    func list(_ path: String) throws(DiskError) -> [String]

    /// Opens a file. Does not follow symbolic links.
    func open(_ path: String, _ mode: DiskOpenMode) throws(DiskError) -> DiskFile

    /// The length of the file in bytes.
    func size(_ file: DiskFile) throws(DiskError) -> UInt64

    /// Fills `buffer` from `offset`. Returns the number of bytes read, which is only less than the buffer's size at
    /// the end of the file.
    func read(
        _ file: DiskFile, at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer
    ) throws(DiskError) -> Int

    /// Writes all of `bytes` at `offset`.
    func write(
        _ file: DiskFile, at offset: UInt64, _ bytes: UnsafeRawBufferPointer
    ) throws(DiskError)

    /// Lets later reads and writes go straight to the device (direct I/O), if the file system supports that. Their
    /// offsets, lengths and addresses must then be multiples of `DiskFile.blockBytes`. Writes still need `synchronize`.
    ///
    /// - Returns: false if nothing has changed.
    func bypassCache(_ file: DiskFile) -> Bool

    /// Reserves `size` bytes from the start of the file. Bytes that were never written read as zeros.
    func preallocate(_ file: DiskFile, size: UInt64) throws(DiskError)

    /// Makes the contents and the size of the file durable (fdatasync).
    func synchronize(_ file: DiskFile) throws(DiskError)

    /// Makes the entries of a directory durable.
    func synchronizeDirectory(_ path: String) throws(DiskError)

    /// Renames a file within one file system and replaces the target.
    func rename(_ from: String, to: String) throws(DiskError)

    /// Removes a file.
    func remove(_ path: String) throws(DiskError)

    /// Closes the file. The handle is invalid afterwards, even if this throws.
    func close(_ file: DiskFile) throws(DiskError)

    /// Takes the exclusive lock on a lock file and creates the file if it is missing. The lock is held until
    /// `close`.
    func lock(_ path: String) throws(DiskError) -> DiskFile
}

extension Disk {
    /// Reads `count` bytes, or fewer if the file ends first.
    package func read(_ file: DiskFile, at offset: UInt64, count: Int) throws(DiskError) -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: count)
        let filled = try bytes.withUnsafeMutableBufferPointer { buffer throws(DiskError) in
            try read(file, at: offset, into: UnsafeMutableRawBufferPointer(buffer))
        }
        bytes.removeLast(count - filled)
        return bytes
    }

    /// Writes an array. Meant for headers and other small data.
    package func write(
        _ file: DiskFile, at offset: UInt64, _ bytes: [UInt8]
    ) throws(DiskError) {
        try bytes.withUnsafeBufferPointer { buffer throws(DiskError) in
            try write(file, at: offset, UnsafeRawBufferPointer(buffer))
        }
    }
}

/// How `Disk.open` opens a file.
package enum DiskOpenMode: Sendable {
    /// An existing file, for reading.
    case read
    /// An existing file, for reading and writing.
    case readWrite
    /// A file that must not exist yet, mode 0600, for reading and writing.
    case createNew
}

/// An open file of a `Disk`.
package struct DiskFile: Sendable {
    /// The alignment of direct I/O.
    package static var blockBytes: Int { 4096 }

    /// The disk's number for the file; a file descriptor on a `PosixDisk`.
    package let descriptor: Int32
    /// The path at opening. Only for messages, because the file may have been renamed.
    package let path: String

    package init(descriptor: Int32, path: String) {
        self.descriptor = descriptor
        self.path = path
    }
}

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
