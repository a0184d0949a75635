import ArgumentParser
import Glibc
import MoonraftBase

/// The archive of backups that a command reads besides the cluster. The program `moonraft` does that for it.
struct ArchiveFlags: ParsableArguments {
    @Option(
        help: ArgumentHelp("Read the past from an archive or a backup file.", valueName: "archive"), completion: .file()
    )
    var from: String?
    @Option(
        help: ArgumentHelp("A file with secret keys of age for --from. Can be repeated.", valueName: "file"),
        completion: .file())
    var identity: [String] = []
    @Option(help: ArgumentHelp("The history to use, if the archive has several.", valueName: "id")) var history: String?
    @Flag(help: "Accept an archive with another cluster id, such as that from before a restore.") var otherCluster =
        false

    func check() throws(CommandError) {
        guard from != nil || (identity.isEmpty && history == nil) else {
            throw .badArguments("--identity and --history need --from")
        }
    }

    /// - Parameter archived: the cluster of the archive; 0 if that is not known.
    func check(cluster archived: UInt64, is own: UInt64) throws(CommandError) {
        if [0, own].contains(archived) || otherCluster { return }
        throw CommandError(
            .error, "the archive is that of cluster \(archived.hexadecimal), but this is cluster \(own.hexadecimal)",
            hint: "If that is intended, add --other-cluster.")
    }

    /// The output of a subcommand of `moonraft backup`. The caller closes the file.
    func read(_ words: [String], for command: String) async throws(CommandError) -> UnsafeMutablePointer<FILE> {
        let options = identity.map { "--identity=\($0)" } + (history.map { ["--history=\($0)"] } ?? [])
        return try await ServerProgram.outputFile(
            of: ["backup"] + words + options + [from ?? ""], for: "\(command) --from")
    }
}
