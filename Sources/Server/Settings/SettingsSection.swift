// How settings are declared, by the core and by modules.

import MoonraftText

/// A group of settings. Each of its stored properties that is made by a function such as `Setting.integer` declares one.
///
/// The keys decide in which table of the file they are, so a module can also add a key to a table of the core.
package protocol SettingsSection: Sendable {
    /// The sentence that introduces its table in the reference page. Empty if another section introduces it.
    var summary: String { get }
}

extension SettingsSection {
    package var summary: String { "" }

    /// In the order of their declarations.
    package var settings: [Setting] {
        Mirror(reflecting: self).children.compactMap { ($0.value as? any SettingDeclaration)?.setting }
    }
}

/// The values of a section, by the names of its properties. Each access is a lookup, so the path of a request uses copies.
@dynamicMemberLookup
package struct SectionValues<Section: SettingsSection>: Equatable, Sendable {
    let section: Section
    var values: [String: Setting.Value]

    package subscript<Property>(dynamicMember path: KeyPath<Section, Declared<Property>>) -> Property {
        get { section[keyPath: path].read(values) }
        set { section[keyPath: path].write(&values, newValue) }
    }

    /// Whether all settings have their defaults.
    package var isDefault: Bool { self == Self(section: section, values: [:]) }

    package static func == (left: Self, right: Self) -> Bool {
        left.section.settings.allSatisfy { $0.read(left.values) == $0.read(right.values) }
    }
}

private protocol SettingDeclaration {
    var setting: Setting { get }
}

/// A setting with the type of its value.
package struct Declared<Property: Sendable>: SettingDeclaration, Sendable {
    package private(set) var setting: Setting
    private let encode: @Sendable (Property) -> Setting.Value
    private let decode: @Sendable (Setting.Value) -> Property

    fileprivate init(
        _ key: String, _ value: Property, _ kind: Setting.Kind, unit: String = "", _ flag: Setting.Flag?,
        _ reason: String,
        encode: @escaping @Sendable (Property) -> Setting.Value,
        decode: @escaping @Sendable (Setting.Value) -> Property?
    ) {
        setting = Setting(
            key: key, kind: kind, unit: unit, flag: flag, reason: reason, defaultValue: encode(value), valueKey: key)
        self.encode = encode
        self.decode = { value in
            guard let property = decode(value) else { preconditionFailure("setting \(key) was given \(value)") }
            return property
        }
    }

    package var key: String { setting.key }

    fileprivate func read(_ values: [String: Setting.Value]) -> Property { decode(setting.read(values)) }
    fileprivate func write(_ values: inout [String: Setting.Value], _ value: Property) {
        setting.write(&values, encode(value))
    }

    /// Declares what differs from most settings, which belong to a member and need a restart.
    package func belonging(to scope: Setting.Scope, _ effect: Setting.Effect) -> Self {
        var declared = self
        declared.setting.scope = scope
        declared.setting.effect = effect
        return declared
    }

    /// Declares paths in the value, which start at the file. A string whose key ends with `-file` or `-dir` is a path anyway.
    package func withPaths(_ map: @escaping @Sendable (Property, _ resolve: (String) -> String) -> Property) -> Self {
        var declared = self
        declared.setting.mapPaths = { encode(map(decode($0), $1)) }
        return declared
    }

    /// Declares that loading does not fill in `{name}` and `{index}`.
    package var keepingPlaceholders: Self {
        var declared = self
        declared.setting.keepsPlaceholders = true
        return declared
    }

    fileprivate func setting<Options: SettingTarget>(_ option: OptionPath<Options, Property>) -> Self {
        var declared = self
        declared.setting.setOption = { value, options in
            (options as? OptionsBox<Options>)?.options[keyPath: option] = decode(value)
        }
        return declared
    }

    /// Declares the form in which members show and compare the value.
    package func normalized(_ normalize: @escaping @Sendable (Property) -> Property) -> Self {
        var declared = self
        declared.setting.normalize = { encode(normalize(decode($0))) }
        return declared
    }
}

// MARK: - One function for each type of value

extension Setting {
    package static func string(
        _ key: String, default value: String = "", kind: Kind = .string, flag: Flag? = nil, _ reason: String
    ) -> Declared<String> {
        let declared = Declared(key, value, kind, flag, reason, encode: { .string($0) }) {
            if case .string(let value) = $0 { value } else { nil }
        }
        return key.hasSuffix("-file") || key.hasSuffix("-dir") ? declared.withPaths { $1($0) } : declared
    }

    package static func boolean(_ key: String, default value: Bool = false, flag: Flag? = nil, _ reason: String)
        -> Declared<Bool>
    {
        Declared(key, value, .boolean, flag, reason, encode: { .boolean($0) }) {
            if case .boolean(let value) = $0 { value } else { nil }
        }
    }

    package static func integer(
        _ key: String, default value: Int, in range: ClosedRange<Int>, unit: String, flag: Flag? = nil, _ reason: String
    ) -> Declared<Int> {
        Declared(key, value, .integer(range), unit: unit, flag, reason, encode: { .integer($0) }) {
            if case .integer(let value) = $0 { value } else { nil }
        }
    }

    package static func duration(
        _ key: String, default value: Duration, in range: ClosedRange<Duration>, flag: Flag? = nil, _ reason: String
    ) -> Declared<Duration> {
        Declared(key, value, .duration(range), flag, reason, encode: { .duration($0) }) {
            if case .duration(let value) = $0 { value } else { nil }
        }
    }

    package static func size(
        _ key: String, default value: Int, in range: ClosedRange<Int>, flag: Flag? = nil, _ reason: String
    ) -> Declared<Int> {
        Declared(key, value, .size(range), flag, reason, encode: { .size($0) }) {
            if case .size(let value) = $0 { value } else { nil }
        }
    }

    /// Nil switches the quota off.
    package static func quota(
        _ key: String, default value: Int?, in range: ClosedRange<Int>, flag: Flag? = nil, _ reason: String
    ) -> Declared<Int?> {
        Declared(key, value, .quota(range), flag, reason, encode: { .size($0) }) {
            if case .size(let value) = $0 { .some(value) } else { nil }
        }
    }

    package static func urls(_ key: String, default value: [EndpointURL] = [], flag: Flag? = nil, _ reason: String)
        -> Declared<[EndpointURL]>
    {
        Declared(key, value, .urls, flag, reason, encode: { .urls($0) }) {
            if case .urls(let value) = $0 { value } else { nil }
        }
    }

    package static func strings(_ key: String, default value: [String] = [], flag: Flag? = nil, _ reason: String)
        -> Declared<[String]>
    {
        Declared(key, value, .strings, flag, reason, encode: { .strings($0) }) {
            if case .strings(let value) = $0 { value } else { nil }
        }
    }

    package static func choice<Choice: RawRepresentable<String> & CaseIterable & Sendable>(
        _ key: String, default value: Choice, flag: Flag? = nil, _ reason: String
    ) -> Declared<Choice> {
        Declared(key, value, .choice(Choice.allCases.map(\.rawValue)), flag, reason, encode: { .string($0.rawValue) }) {
            if case .string(let value) = $0 { Choice(rawValue: value) } else { nil }
        }
    }
}

// MARK: - Settings that are options

/// The options of a part of the core, which cannot import the settings.
package protocol SettingTarget: Sendable {
    static var defaults: Self { get }
}

typealias OptionPath<Options, Value> = WritableKeyPath<Options, Value> & Sendable

/// Such a setting has the default of its option.
extension Setting {
    static func string<Options: SettingTarget>(
        _ key: String, sets option: OptionPath<Options, String>, flag: Flag? = nil, _ reason: String
    ) -> Declared<String> {
        string(key, default: Options.defaults[keyPath: option], flag: flag, reason).setting(option)
    }

    static func boolean<Options: SettingTarget>(
        _ key: String, sets option: OptionPath<Options, Bool>, flag: Flag? = nil, _ reason: String
    ) -> Declared<Bool> {
        boolean(key, default: Options.defaults[keyPath: option], flag: flag, reason).setting(option)
    }

    static func integer<Options: SettingTarget>(
        _ key: String, sets option: OptionPath<Options, Int>, in range: ClosedRange<Int>, unit: String,
        flag: Flag? = nil, _ reason: String
    ) -> Declared<Int> {
        integer(key, default: Options.defaults[keyPath: option], in: range, unit: unit, flag: flag, reason).setting(
            option)
    }

    static func duration<Options: SettingTarget>(
        _ key: String, sets option: OptionPath<Options, Duration>, in range: ClosedRange<Duration>, flag: Flag? = nil,
        _ reason: String
    ) -> Declared<Duration> {
        duration(key, default: Options.defaults[keyPath: option], in: range, flag: flag, reason).setting(option)
    }

    static func size<Options: SettingTarget>(
        _ key: String, sets option: OptionPath<Options, Int>, in range: ClosedRange<Int>, flag: Flag? = nil,
        _ reason: String
    ) -> Declared<Int> {
        size(key, default: Options.defaults[keyPath: option], in: range, flag: flag, reason).setting(option)
    }
}

extension NodeConfiguration {
    /// The defaults, with the values of the settings that name one of these options.
    func options<Options: SettingTarget>() -> Options {
        let box = OptionsBox(Options.defaults)
        for setting in table.all { setting.setOption?(setting.read(self), box) }
        return box.options
    }
}

private final class OptionsBox<Options> {
    var options: Options

    init(_ options: Options) { self.options = options }
}
