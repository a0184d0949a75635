@testable import MoonraftSettings

extension SettingTable {
    /// Loads from a file's text (nil: no file), variables and arguments.
    func load(
        _ text: String? = nil, _ arguments: [String] = [], environment: [String: String] = [:]
    ) throws -> LoadedConfiguration {
        let flags = try CommandLineFlags((text == nil ? [] : ["--config", "m.toml"]) + arguments, table: self)
        return try LoadedConfiguration(flags: flags, environment: environment) { _ in text ?? "" }
    }

    /// The error of loading, or "no error".
    func failure(
        _ text: String? = nil, _ arguments: [String] = [], environment: [String: String] = [:]
    ) -> String {
        do {
            _ = try load(text, arguments, environment: environment)
            return "no error"
        } catch {
            return "\(error)"
        }
    }
}
