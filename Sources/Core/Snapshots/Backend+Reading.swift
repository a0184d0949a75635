import MoonraftDisk
import MoonraftStorage
import MoonraftUpgrade

extension Backend {
    /// The database of a stopped member, for a command that only reads. An earlier release must still be able to open its own,
    /// so that gets a migrated copy, which has no name and disappears with this process.
    static func forReading(_ directory: DataDirectory, _ configuration: BackendConfiguration) throws -> Backend {
        guard try DatabaseMigration.isNeeded(in: directory.database) else {
            return try Backend(path: directory.database, configuration: configuration)
        }
        let scratch = try ScratchDirectory(in: ScratchDirectory.usualParent)
        return try withExtendedLifetime(scratch) {
            try DatabaseMigration(configuration).copy(from: directory.database, to: scratch.path)
            return try Backend(path: scratch.path, configuration: configuration)
        }
    }
}
