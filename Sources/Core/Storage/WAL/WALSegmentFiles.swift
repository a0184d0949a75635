// Creates segment files. A file gets its final name only when its header is durable.

extension WAL {
    /// Creates the file of a future segment with its temporary name.
    static func makeSpare(
        disk: any Disk, directory: String, bytes: Int
    ) throws(DiskError) -> DiskFile {
        let file = try disk.open(directory + "/" + WALFormat.spareName, .createNew)
        try disk.preallocate(file, size: UInt64(bytes))
        return file
    }

    /// Linux caches a file in pieces as large as the writes that filled it, and ext4 walks through a whole piece at each
    /// later write and sync.
    private static let zeroWriteBytes: UInt64 = 32 << 10

    static func writeZeros(
        _ file: DiskFile, from start: UInt64, count: UInt64, disk: any Disk
    ) throws(DiskError) {
        let zeros = [UInt8](repeating: 0, count: Int(min(count, zeroWriteBytes)))
        var left = count
        while left > 0 {
            let part = min(left, UInt64(zeros.count))
            try zeros.withUnsafeBufferPointer { buffer throws(DiskError) in
                let bytes = UnsafeRawBufferPointer(buffer)
                try disk.write(
                    file, at: start + count - left,
                    UnsafeRawBufferPointer(rebasing: bytes[..<Int(part)]))
            }
            left -= part
        }
    }

    /// Turns the spare file into the segment with this header. The content is made durable before the name.
    static func name(
        _ spare: DiskFile, _ header: WALSegmentHeader, disk: any Disk, directory: String
    ) throws(DiskError) -> DiskFile {
        try disk.write(spare, at: 0, header.encoded().bytes)
        try disk.synchronize(spare)
        let path = directory + "/" + header.name
        try disk.rename(directory + "/" + WALFormat.spareName, to: path)
        try disk.synchronizeDirectory(directory)
        return DiskFile(descriptor: spare.descriptor, path: path)
    }
}
