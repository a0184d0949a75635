// Creates segment files. A file gets its final name only when its header is durable.
//
// A new segment begins in these steps:
//
// 1. Take `next.tmp`, or create it. Write the header of the new segment and call fdatasync.
// 2. Rename the file to its name, and fsync the directory.
// 3. Write the rest of the batch and the end record to the old segment, call fdatasync, and close it.
// 4. Continue in the new segment.
//
// This order ensures three things. When a segment has a name, its header is durable. When it has records, the previous
// segment is complete and durable. And an end record proves that the next segment got its name.
//
// Releasing a segment renames it to `next.tmp` if that does not exist and the size is right. Otherwise the segment is
// deleted. The directory is fsynced after each one, oldest first, so no crash leaves a gap. The content of a recycled
// file stays until it is overwritten, because its records have another tag.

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
