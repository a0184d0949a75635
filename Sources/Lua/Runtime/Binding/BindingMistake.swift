import MoonraftTOML

/// Something that leaves a hole in a policy, although its plugin can run: for example a guard that matches no key.
///
/// A check, a push and a reload reject it. A plugin that is already in force keeps loading, because the rest of its policy still
/// protects something, and doctor reports the mistake.
package struct BindingMistake: Sendable, Equatable, CustomStringConvertible {
    /// The id of the binding.
    package let plugin: String
    package let location: TOMLLocation
    package let message: String

    package var error: PluginError { PluginError(location: location, message: "plugin \"\(plugin)\": \(message)") }
    package var description: String { error.description }

    /// Whether it is the same mistake, which an edit may have moved.
    package func repeats(_ other: BindingMistake) -> Bool { plugin == other.plugin && message == other.message }
}

extension LoadedPlugin {
    /// - Parameter key: the path of a value in the binding, such as `config.rules[2].prefix`.
    func mistake(_ key: String, _ text: String) -> BindingMistake {
        var value = TOMLValue(.table(binding.table), location: binding.location)
        for part in key.split(whereSeparator: ".[]".contains) {
            let item = Int(part).flatMap { $0 > 0 ? value.array?.dropFirst($0 - 1).first : nil }
            guard let inner = item ?? value.table?[String(part)] else { break }
            value = inner
        }
        return BindingMistake(plugin: id, location: value.location, message: "\(key): \(text)")
    }
}
