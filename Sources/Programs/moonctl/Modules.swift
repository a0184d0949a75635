import ArgumentParser
import MoonraftCommandKit
import MoonraftDoctorCommands
import MoonraftInspectionCommands
import MoonraftMigrationCommands
import MoonraftRemoteSinksCommands
import MoonraftReplicatedSettingsCommands
import MoonraftSignOnCommands

/// The modules that have commands. No other file of Sources imports those.
let allModules: [ModuleCommands] = [
    doctorCommands,
    inspectionCommands,
    migrationCommands,
    remoteSinksCommands,
    replicatedSettingsCommands,
    signOnCommands,
]

extension [any ParsableCommand.Type] {
    /// These commands and those that the modules add to the same group, in the order of their names.
    func merged(with added: (ModuleCommands) -> Self) -> Self {
        (self + allModules.flatMap(added)).sorted { $0.name < $1.name }
    }
}
