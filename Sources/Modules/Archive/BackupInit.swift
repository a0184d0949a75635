import ArgumentParser
import MoonraftCryptography
import MoonraftModuleKit
import MoonraftSettings
import MoonraftTOML

/// What the archive adds to `moonraft init`: encrypted backups, and their key.
struct BackupInit: InitPart {
    /// Where the Debian package's service may write.
    private static let packageDirectory = "/var/backups/moonraft"

    @Option(
        help: ArgumentHelp(
            "s3://BUCKET/PREFIX, or a directory that all members share. By default, each member keeps an archive in "
                + "\(packageDirectory).", valueName: "archive"))
    var backup: String?

    func add(to plan: inout ClusterPlan) throws {
        let key = AgeIdentity()
        plan.privateFiles["backup.key"] = key.fileText
        plan.tables.append(
            """
            # Every second of the last week can be restored, with private/backup.key.
            [backup]
            \(try place())
            recipients = [\(TOMLText.quoted(AgeRecipient(of: key).text))]
            interval = "12h"
            keep = 15
            """)
        plan.notes.append("No backup can be read without it.")
        if backup == nil {
            plan.notes.append("The backups stay on the members' machines. See [backup] in moonraft.toml for a bucket.")
        }
    }

    private func place() throws -> String {
        guard let backup else {
            return """
                # Each machine keeps its own archive. "s3://BUCKET/PREFIX", without every-member, survives the loss of all.
                folder = \(TOMLText.quoted(Self.packageDirectory))
                every-member = true
                """
        }
        guard !backup.isEmpty else { throw ConfigurationError(message: "--backup must not be empty") }
        let isBucket = PathResolver.resemblesURL(backup)
        if isBucket, backup.contains("@") {
            throw ConfigurationError(
                message: "--backup must not contain credentials; give them to the members in the variables of AWS")
        }
        return "folder = \(TOMLText.quoted(isBucket ? backup : ClusterPlan.path(fromArgument: backup)))"
    }
}
