import MoonraftArchive
import MoonraftConsole
import MoonraftDoctor
import MoonraftInspection
import MoonraftMigration
import MoonraftModuleKit
import MoonraftProviders
import MoonraftRemoteSinks
import MoonraftReplicatedSettings
import MoonraftSignOn
import MoonraftTracing

/// The modules of the server. They start in this order, and stop in reverse. No other file of Sources imports one.
package let allModules: [any Module.Type] = [
    MigrationModule.self,
    ArchiveModule.self,
    TracingModule.self,
    InspectionModule.self,
    RemoteSinksModule.self,
    SignOnModule.self,
    ProvidersModule.self,
    DoctorModule.self,
    ReplicatedSettingsModule.self,
    ConsoleModule.self,
]
