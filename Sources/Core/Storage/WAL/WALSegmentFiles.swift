// Creates segment files. A file gets its final name only when its header is durable.

import MoonraftDisk

extension WAL {
    package static func isSpare(_ name: String) -> Bool { name == WALFormat.spareName }

    /// Creates the file of a future segment with its temporary name.
    static func makeSpare(disk: any Disk, directory: String, bytes: Int) throws(DiskError) -> WALSegmentWriter {
        let file = try disk.open(directory + "/" + WALFormat.spareName, .createNew)
        try disk.preallocate(file, size: UInt64(bytes))
        return try WALSegmentWriter(file, size: UInt64(bytes), disk: disk)
    }

    /// Turns the spare file into the segment with this header. The content is made durable before the name.
    static func name(
        _ spare: WALSegmentWriter, _ header: WALSegmentHeader, disk: any Disk, directory: String
    ) throws(DiskError) {
        try header.encoded().bytes.withUnsafeBufferPointer { bytes throws(DiskError) in
            try spare.append(UnsafeRawBufferPointer(bytes))
        }
        try disk.synchronize(spare.file)
        let path = directory + "/" + header.name
        try disk.rename(directory + "/" + WALFormat.spareName, to: path)
        try disk.synchronizeDirectory(directory)
        spare.file = DiskFile(descriptor: spare.file.descriptor, path: path)
    }
}
