import CMoonraftSupport
import Glibc
import MoonraftModuleKit
import MoonraftPluginRuntime
import MoonraftSettings
import Synchronization

/// What this program consists of, and how it was started.
enum Program {
    /// ArgumentParser creates commands without arguments, so they find the modules here.
    static var modules: [any Module.Type] { registered.withLock { $0 } }
    static let settings = SettingTable(modules)
    /// ArgumentParser reads it several times at each start.
    static let settingsHelp = settings.help
    static var pluginExtensions: PluginExtensions { PluginExtensions(of: modules) }
    private static let registered = Mutex<[any Module.Type]>([])

    /// The program that the user has typed. `moonctl` passes the plugin commands for local files on to this one.
    static let typedName = getenv("MOONCTL_FORWARDED") == nil ? "moonraft" : "moonctl"

    /// The last component of the path by which the process was started.
    static let invokedName = String(processArguments().first?.split(separator: "/").last ?? "")

    /// Called once, before anything reads `modules`.
    static func register(_ modules: [any Module.Type]) {
        // It belongs to `auth.users-file`, so no program is without it.
        registered.withLock { $0 = modules + [UserOriginService.self] }
    }

    static func processArguments() -> [String] {
        let arguments = moonraft_arguments()
        return (0...).lazy.map { arguments[$0] }.prefix { $0 != nil }.compactMap { $0.map { String(cString: $0) } }
    }
}
