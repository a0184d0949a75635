import MoonraftDNS
import MoonraftTOML
import MoonraftText

/// A configuration that has passed all checks, and where each of its values came from.
///
/// Precedence: defaults, then the file, then environment variables, then flags. A setting given both by a
/// flag and by its variable is an error, as in etcd: one of the two would silently lose.
package struct LoadedConfiguration: Sendable {
    /// Where a value came from.
    package enum Origin: Equatable, Sendable, CustomStringConvertible {
        case standard
        case file(TOMLLocation)
        case environment(String)
        case flag(String)
        /// A version of the cluster's settings.
        case applied(UInt64)

        package var description: String {
            switch self {
            case .standard: "default"
            case .file(let location): location.description
            case .environment(let name): name
            case .flag(let spelling): spelling
            case .applied(let number): "version \(number)"
            }
        }
    }

    package var configuration: NodeConfiguration
    /// The file that was read, as it was named.
    package private(set) var file: String?
    /// Warnings to log: unknown variables, and values that etcd warns about.
    package var warnings: [String] = []
    /// Informational messages to log: etcd flags that request the default behavior.
    package internal(set) var notes: [String] = []
    /// Flags for kinds of discovery that Moonraft lacks. They are errors unless the member has data.
    package private(set) var unsupportedDiscovery: [EtcdFlags.Notice] = []
    private var origins: [String: Origin] = [:]
    /// Values of the file that a variable or a flag has replaced.
    private(set) var overriddenFileValues: [String: Setting.Value] = [:]
    /// What precedes a relative path of the file.
    private(set) var pathPrefix = ""
    /// The quota with which `storage.map-size` was checked. A reload does not change it.
    private(set) var quotaBytesAtStart: Int?
    /// The `[[cluster.member]]` tables, in file order.
    private(set) var clusterMembers: [ClusterMember] = []
    /// Where each section of the file begins.
    package private(set) var sectionLocations: [String: TOMLLocation] = [:]
    /// Values of the file that wait for the member's name.
    private var templates: [(setting: Setting, value: TOMLValue)] = []

    package var table: SettingTable { configuration.table }

    /// Where the value of the setting with this key came from.
    package func origin(of key: String) -> Origin { origins[key] ?? .standard }

    /// The same values, as if they were all defaults.
    package var withoutOrigins: LoadedConfiguration {
        var copy = self
        copy.origins = [:]
        return copy
    }

    /// Reads all sources and validates the result.
    ///
    /// - Parameters:
    ///   - arguments: the arguments after the program's name and subcommand.
    ///   - environment: the process's environment variables.
    ///   - names: for the initial members of a member without data.
    ///   - readFile: reads the text of a file; replaced by tests.
    /// - Throws: the first error, with file, line and column if it is in the file.
    package init(
        flags: CommandLineFlags, environment: [String: String], names: NameService = .system(),
        readFile: (String) throws(ConfigurationError) -> String = ConfigurationFile.read
    ) throws(ConfigurationError) {
        configuration = NodeConfiguration(flags.table)
        file = try Self.fileName(flags, environment)
        if let file {
            try apply(TOMLDocument.parse(text: try readFile(file), file: file))
        }
        try pickMember(try Self.memberName(flags, environment), flags: flags, environment: environment)
        remark(flags.remarks)
        var flags = flags
        var environment = environment
        if let name = flags.etcdFile ?? Self.nonempty(environment[Self.etcdFileVariable]) {
            try apply(EtcdConfigurationFile.parse(text: try readFile(name), file: name, table: table))
            try leaveOutWhatEtcdIgnores(&flags, &environment)
        }
        try apply(environment, flags: flags)
        for occurrence in flags.occurrences {
            set(occurrence.setting, occurrence.value, .flag(occurrence.spelling))
        }
        try resolve(names)
        pathPrefix = file.map(directoryPrefix(of:)) ?? ""
        quotaBytesAtStart = configuration.storage.quotaBytes
    }

    /// The configurations of all members in the file, or of the selected member, or the only configuration.
    package static func all(
        flags: CommandLineFlags, environment: [String: String],
        readFile: (String) throws(ConfigurationError) -> String = ConfigurationFile.read
    ) throws(ConfigurationError) -> [LoadedConfiguration] {
        guard try memberName(flags, environment) == nil, let file = try fileName(flags, environment)
        else { return [try LoadedConfiguration(flags: flags, environment: environment, readFile: readFile)] }
        let text = try readFile(file)
        let table = try TOMLDocument.parse(text: text, file: file)
        // The file may be a pipe, which can be read only once.
        func read(_ name: String) throws(ConfigurationError) -> String { name == file ? text : try readFile(name) }
        guard let list = table["cluster"]?.table?["member"] else {
            return [try LoadedConfiguration(flags: flags, environment: environment, readFile: read)]
        }
        var all: [LoadedConfiguration] = []
        for member in try ClusterMember.list(list) {
            all.append(
                try LoadedConfiguration(
                    flags: flags.picking(member.name), environment: environment, readFile: read))
        }
        return all
    }

    /// Reads the arguments and then all sources.
    package init(arguments: [String], environment: [String: String], table: SettingTable = .core)
        throws(ConfigurationError)
    {
        try self.init(flags: CommandLineFlags(arguments, table: table), environment: environment)
    }

    package mutating func set(_ setting: Setting, _ value: Setting.Value, _ origin: Origin) {
        if case .file = origins[setting.key], setting.read(configuration) != setting.defaultValue {
            overriddenFileValues[setting.key] = setting.read(configuration)
        }
        setting.write(&configuration, value)
        origins[setting.key] = origin
    }

    private mutating func remark(_ remarks: [EtcdFlags.Notice]) {
        for remark in remarks {
            switch remark.kind {
            case .note: notes.append(remark.text)
            case .warning: warnings.append(remark.text)
            case .bootstrapError: unsupportedDiscovery.append(remark)
            }
        }
    }

    private static func nonempty(_ text: String?) -> String? { text?.isEmpty == false ? text : nil }

    // MARK: - etcd's configuration file

    private static let etcdFileVariable = "ETCD_CONFIG_FILE"
    private static let protectsNothing = "it would protect nothing, so correct it or leave it out"

    private mutating func apply(_ entries: [EtcdConfigurationFile.Entry]) throws(ConfigurationError) {
        for entry in entries {
            if let setting = table.byFlag[entry.flag], setting.key != entry.flag {
                guard !entry.text.isEmpty else { continue }
                do {
                    let (value, rounding) = try setting.roundedValue(text: setting.flagText(etcdFileText: entry.text))
                    set(setting, value, .file(entry.location))
                    if let rounding { warnings.append("\(entry.location): \(entry.flag): \(rounding)") }
                } catch {
                    throw ConfigurationError(location: entry.location, message: "\(entry.flag): \(error.message)")
                }
            } else if EtcdFlags.isKnown(entry.flag) {
                remark(try EtcdFlags.remarks(on: entry.flag, entry.text, givenAs: "\(entry.location): \(entry.flag)"))
            } else if !entry.text.isEmpty {
                if entry.isAboutSecurity || Restrictions.isMeant(byKey: entry.flag, table) {
                    throw ConfigurationError(
                        location: entry.location, message: "unknown key \"\(entry.flag)\": \(Self.protectsNothing)")
                }
                warnings.append("\(entry.location): unknown key \"\(entry.flag)\" has no effect")
            }
        }
    }

    /// With `--config-file`, etcd ignores its other flags and variables. Moonraft's own flags and variables still
    /// apply.
    private mutating func leaveOutWhatEtcdIgnores(
        _ flags: inout CommandLineFlags, _ environment: inout [String: String]
    ) throws(ConfigurationError) {
        for setting in Restrictions.keys.compactMap({ table.byKey[$0] }) {
            var given = flags.occurrences.filter { $0.setting.key == setting.key && !$0.overridesEtcdFile }
                .map { (name: $0.spelling, value: $0.value) }
            for name in setting.environmentNames where name.hasPrefix("ETCD_") {
                guard let text = Self.nonempty(environment[name]), let value = try? setting.value(text: text) else {
                    continue
                }
                given.append((name, value))
            }
            let harmless = [setting.defaultValue, setting.read(configuration)]
            guard let lost = given.first(where: { !harmless.contains($0.value) }) else { continue }
            throw ConfigurationError(
                message: "\(lost.name): would be ignored, since etcd's configuration file is given; set it there")
        }
        var ignored = flags.removeEtcdFlags()
        let variables = environment.keys.filter { $0.hasPrefix("ETCD_") }.sorted()
        for name in variables where environment.removeValue(forKey: name)?.isEmpty == false {
            if name != Self.etcdFileVariable { ignored.append(name) }
        }
        if !ignored.isEmpty {
            warnings.append("ignored, since etcd's configuration file is given: \(ignored.joined(separator: ", "))")
        }
    }

    // MARK: - Member selection

    private static let memberVariable = "MOONRAFT_MEMBER"

    private static func memberName(
        _ flags: CommandLineFlags, _ environment: [String: String]
    ) throws(ConfigurationError) -> String? {
        let variable = environment[memberVariable].flatMap { $0.isEmpty ? nil : $0 }
        if variable != nil && flags.member != nil { throw shadowed(memberVariable) }
        return flags.member ?? variable
    }

    /// The names that a file lists by `[[cluster.member]]`, in its order; empty when it lists none.
    package var memberNames: [String] { clusterMembers.map(\.name) }

    /// Applies the selected member's table as if its keys were in their regular sections.
    private mutating func pickMember(
        _ name: String?, flags: CommandLineFlags, environment: [String: String]
    ) throws(ConfigurationError) {
        guard let first = clusterMembers.first else {
            if let name {
                throw ConfigurationError(
                    message: "--member \(name): needs a configuration file with [[cluster.member]] tables")
            }
            return
        }
        let known = memberNames.joined(separator: ", ")
        for key in Setting.memberKeys.filter(\.isRequired).map(\.standsFor) + ["cluster.initial"]
        where origins[key] != nil {
            throw failure(key, "differs between members; say it in [[cluster.member]]")
        }
        guard let name else {
            throw ConfigurationError(
                location: first.location, message: "the file lists the members \(known); pick one by --member NAME")
        }
        guard let own = clusterMembers.first(where: { $0.name == name }) else {
            throw ConfigurationError(
                location: first.location, message: "--member: no member is called \"\(name)\"; the file lists \(known)")
        }
        if let other = flags.occurrences.first(where: { $0.setting.key == "member.name" }) {
            throw ConfigurationError(message: "\(other.spelling): the name comes from --member \(name)")
        }
        for variable in table.byKey["member.name"]?.environmentNames ?? []
        where !["", name].contains(environment[variable] ?? "") {
            throw ConfigurationError(message: "\(variable): the name comes from --member \(name)")
        }
        for entry in own.implied.filter({ origins[$0.key] == nil }) + own.values {
            entry.setting.write(&configuration, entry.value)
            origins[entry.key] = .file(entry.location)
        }
        configuration.cluster.initial = InitialMember.text(clusterMembers.map(\.initialMember))
        origins["cluster.initial"] = .file(first.location)
    }

    // MARK: - File

    private static let fileVariable = "MOONRAFT_CONFIG"

    private static func fileName(
        _ flags: CommandLineFlags, _ environment: [String: String]
    ) throws(ConfigurationError) -> String? {
        let variable = environment[fileVariable].flatMap { $0.isEmpty ? nil : $0 }
        if variable != nil && flags.file != nil { throw shadowed(fileVariable) }
        return flags.file ?? variable
    }

    private mutating func apply(_ root: TOMLTable) throws(ConfigurationError) {
        for name in root.keys {
            guard let value = root[name] else { continue }
            if name == NodeConfiguration.pluginTableKey {
                configuration.pluginBindings = try Self.bindings(value)
            } else if table.headings.contains(where: { $0.name == name }) {
                sectionLocations[name] = value.location
                try apply(section: name, value)
            } else {
                throw table.unknownKey(name, root.keyLocation(name))
            }
        }
    }

    private mutating func apply(section: String, _ value: TOMLValue) throws(ConfigurationError) {
        guard let table = value.table else {
            throw ConfigurationError(
                location: value.location, message: "\(section): expected a table, found \(value.typeName)")
        }
        for name in table.keys {
            guard let value = table[name] else { continue }
            if section == "cluster", name == "member" {
                clusterMembers = try ClusterMember.list(value)
                continue
            }
            guard let setting = self.table.byKey["\(section).\(name)"] else {
                throw self.table.unknownKey("\(section).\(name)", table.keyLocation(name))
            }
            if Placeholders.occur(in: value), !setting.keepsPlaceholders {
                templates.append((setting, value))
                origins[setting.key] = .file(value.location)
            } else {
                set(setting, try setting.value(value), .file(value.location))
            }
        }
    }

    /// Fills the member's name into the values of the file that nothing has overridden.
    mutating func resolvePlaceholders() throws(ConfigurationError) {
        let placeholders = Placeholders(name: configuration.member.name)
        for (setting, value) in templates where origins[setting.key] == .file(value.location) {
            setting.write(&configuration, try setting.value(placeholders.fill(value)))
        }
    }

    package mutating func resolvePaths() throws(ConfigurationError) {
        var locations: [String: TOMLLocation] = [:]
        for case (let key, .file(let location)) in origins where location.file == file { locations[key] = location }
        try PathResolver.resolve(&configuration, locations)
    }

    private static func bindings(_ value: TOMLValue) throws(ConfigurationError) -> [TOMLTable] {
        let key = NodeConfiguration.pluginTableKey
        guard let elements = value.array else {
            throw ConfigurationError(
                location: value.location,
                message: "\(key): expected tables that start with [[\(key)]], found \(value.typeName)")
        }
        var tables: [TOMLTable] = []
        for element in elements {
            guard let table = element.table else {
                throw ConfigurationError(
                    location: element.location, message: "\(key): expected a table, found \(element.typeName)")
            }
            tables.append(table)
        }
        return tables
    }

    // MARK: - Environment

    private mutating func apply(
        _ environment: [String: String], flags: CommandLineFlags
    ) throws(ConfigurationError) {
        // Scripts set the last one to run etcd on architectures other than amd64.
        var known: Set<String> = [Self.fileVariable, Self.memberVariable, "ETCD_UNSUPPORTED_ARCH"]
        let flagged = Set(flags.occurrences.map(\.setting.key))
        for setting in table.all {
            known.formUnion(setting.environmentNames)
            // An empty variable counts as unset, as in etcd.
            let given = setting.environmentNames.filter { environment[$0]?.isEmpty == false }
            guard let name = given.first, let text = environment[name] else { continue }
            // The former and the current name of a flag may both be set, to support several etcd versions.
            if given.contains(where: { environment[$0] != text }) {
                throw ConfigurationError(
                    message: "environment variables \(given.joined(separator: " and ")) set the same thing; unset one")
            }
            if flagged.contains(setting.key) { throw Self.shadowed(name) }
            do {
                let (value, rounding) =
                    try name.hasPrefix("ETCD_") ? setting.roundedValue(text: text) : (setting.value(text: text), nil)
                set(setting, value, .environment(name))
                if let rounding { warnings.append("\(name): \(rounding)") }
            } catch {
                throw ConfigurationError(message: "\(name): \(error.message)")
            }
        }
        try checkUnknown(environment, known: known)
    }

    /// etcd variables without a setting are evaluated like their flags. Other unknown variables with a known prefix
    /// only cause a warning, because container platforms create some.
    private mutating func checkUnknown(
        _ environment: [String: String], known: Set<String>
    ) throws(ConfigurationError) {
        let unknownVariables = environment.filter { !$0.value.isEmpty && !known.contains($0.key) }
            .filter { $0.key.hasPrefix("ETCD_") || $0.key.hasPrefix("MOONRAFT_") }
        for (name, text) in unknownVariables.sorted(by: { $0.key < $1.key }) {
            if let flag = EtcdFlags.flag(ofVariable: name) {
                remark(try EtcdFlags.remarks(on: flag, text, givenAs: name))
            } else if Restrictions.isMeant(byVariable: name, table) {
                throw ConfigurationError(message: "unrecognized environment variable \(name): \(Self.protectsNothing)")
            } else {
                warnings.append("unrecognized environment variable \(name)")
            }
        }
    }

    private static func shadowed(_ variable: String) -> ConfigurationError {
        ConfigurationError(
            message: """
                conflicting environment variable "\(variable)" is shadowed by corresponding command-line flag \
                (either unset environment variable or disable flag)
                """)
    }

    // MARK: - Errors of the whole

    /// Adds a warning about a setting, with the location of its value.
    package mutating func warn(_ key: String, _ message: String) { warnings.append("\(failure(key, message))") }

    /// An error about a setting, with the location of its value.
    package func failure(_ key: String, _ message: String) -> ConfigurationError {
        switch origin(of: key) {
        case .standard, .applied: ConfigurationError(message: "\(key): \(message)")
        case .file(let location): ConfigurationError(location: location, message: "\(key): \(message)")
        case .environment(let name): ConfigurationError(message: "\(name): \(message)")
        case .flag(let spelling): ConfigurationError(message: "\(spelling): \(message)")
        }
    }
}

extension SettingTable {
    package func unknownKey(_ key: String, _ location: TOMLLocation?) -> ConfigurationError {
        // The name may be correct but in the wrong section, or it may be etcd's.
        let name = String(key.split(separator: ".").last ?? "").replacing("_", with: "-")
        let moved =
            byKey[key.replacing("_", with: "-")]?.key ?? all.first { $0.name == name }?.key
            ?? byFlag[name]?.key
        if moved == nil, EtcdFlags.isKnown(name) {
            return ConfigurationError(
                location: location, message: "unknown key \"\(key)\"; etcd's --\(name) has no setting in Moonraft")
        }
        let known =
            all.map(\.key)
            + (key.contains(".") ? [] : headings.map(\.name) + [NodeConfiguration.pluginTableKey])
        let hint = suggestion(moved ?? key, known) { "\"\($0)\"" }
        return ConfigurationError(location: location, message: "unknown key \"\(key)\"\(hint)")
    }
}

// Changes to the configuration of a running member.

extension LoadedConfiguration {
    /// Takes from a newer configuration what needs no restart.
    ///
    /// - Parameter isIncluded: narrows that down.
    package mutating func reload(from new: LoadedConfiguration, where isIncluded: (Setting) -> Bool = { _ in true }) {
        for setting in table.all where setting.effect == .live && isIncluded(setting) {
            set(setting, setting.read(new.configuration), new.origin(of: setting.key))
            if setting.kind == .retention {
                configuration.automaticCompaction = new.configuration.automaticCompaction
            }
        }
    }

    /// This configuration with other values for replicated settings. Placeholders and a relative path mean what they would
    /// in this member's file.
    ///
    /// - Parameter values: in TOML syntax, by key.
    package func overridden(by values: [String: String], from origin: Origin) throws -> LoadedConfiguration {
        if values.isEmpty { return self }
        var result = self
        for (key, text) in values.sorted(by: { $0.key < $1.key }) {
            guard let setting = table.byKey[key], setting.isReplicated else {
                throw ConfigurationError(message: "\(key) is not a replicated setting in this release")
            }
            let value = try setting.value(toml: text, of: configuration.member.name)
            let mapPaths = value == setting.read(configuration) ? nil : setting.mapPaths
            result.set(
                setting, mapPaths?(value) { $0.isEmpty || $0.hasPrefix("/") ? $0 : pathPrefix + $0 } ?? value, origin)
        }
        try result.resolveCompaction()
        try result.checkWeights()
        for section in table.durabilitySections { try section.checkValues(result.configuration) }
        return result
    }
}

extension Setting {
    /// Reads a value in TOML syntax that has come over the network.
    ///
    /// - Parameter member: the name for its placeholders; nil keeps them.
    package func value(toml text: String, of member: String? = nil) throws(ConfigurationError) -> Value {
        guard var toml = try? TOMLDocument.parse(text: "value = \(text)", file: key)["value"] else {
            throw ConfigurationError(message: "\(key): the value is not TOML")
        }
        do {
            if let member { toml = try Placeholders(name: member).fill(toml) }
            return try value(toml)
        } catch {
            // The location is not one in the operator's file.
            throw ConfigurationError(message: error.message)
        }
    }
}
