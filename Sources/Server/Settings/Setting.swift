import MoonraftTOML
import MoonraftText

/// The complete definition of one setting.
///
/// The parsers for the file, flags and environment variables, the error messages, the effective configuration and the
/// reference page all derive from it.
package struct Setting: Sendable {
    /// What a setting may hold, and its bounds. Bounds are inclusive.
    package enum Kind: Equatable, Sendable {
        case string
        case boolean
        case integer(ClosedRange<Int>)
        case duration(ClosedRange<Duration>)
        /// Bytes.
        case size(ClosedRange<Int>)
        /// Bytes; 0 means the default, and a negative number or "off" means no quota.
        case quota(ClosedRange<Int>)
        /// A duration, a plain number of hours or a number of revisions, depending on another setting.
        case retention
        case urls
        case strings
        case choice([String])
    }

    /// A parsed value.
    package enum Value: Equatable, Sendable {
        case string(String)
        case boolean(Bool)
        case integer(Int)
        case duration(Duration)
        /// Bytes; nil is "off".
        case size(Int?)
        case urls([EndpointURL])
        case strings([String])
    }

    /// The flag of etcd with the same meaning.
    package struct Flag: Equatable, Sendable, ExpressibleByStringLiteral {
        /// What happens to a positive number beyond the bounds of the setting.
        package enum BeyondBounds: Sendable { case useNearest, useDefault, error }

        /// Without dashes.
        package let name: String
        /// Whether a plain number after the flag means milliseconds, as in etcd.
        package let plainNumberIsMilliseconds: Bool
        /// Whether 0 means the default, as in etcd.
        package let zeroIsDefault: Bool
        /// `error` only if etcd has the same bounds.
        package let beyondBounds: BeyondBounds

        package init(
            _ name: String, plainNumberIsMilliseconds: Bool = false, zeroIsDefault: Bool = false,
            beyondBounds: BeyondBounds = .useNearest
        ) {
            self.name = name
            self.plainNumberIsMilliseconds = plainNumberIsMilliseconds
            self.zeroIsDefault = zeroIsDefault
            self.beyondBounds = beyondBounds
        }

        package init(stringLiteral name: String) { self.init(name) }
    }

    package enum Scope: Sendable {
        case member
        /// All members should have the same value, and `moonctl doctor` reports a difference.
        case cluster
        /// A place that the cluster shares. Each member may know it by another path or address.
        case clusterLocation
    }

    /// When a new value takes effect.
    package enum Effect: Sendable {
        case live
        case restart
        /// It only steers a start, so a running member has no reason to restart for it.
        case startOnly
    }

    /// Section and name in the file, joined by a dot.
    package private(set) var key: String
    package let kind: Kind
    /// The unit of a number, for kinds that do not imply one; otherwise empty.
    package let unit: String
    package let flag: Flag?
    /// The purpose of the setting and the reason for its default.
    package private(set) var reason: String
    package let defaultValue: Value
    package internal(set) var scope = Scope.member
    package internal(set) var effect = Effect.restart
    package internal(set) var keepsPlaceholders = false
    /// The key of its value, which differs from `key` in an alias.
    let valueKey: String
    /// Applies a function to each path in a value.
    var mapPaths: (@Sendable (Value, (String) -> String) -> Value)?
    /// Puts a value into the option that the setting names, if these are its options.
    var setOption: (@Sendable (Value, _ options: AnyObject) -> Void)?
    /// Gives values with the same meaning the same form.
    var normalize: (@Sendable (Value) -> Value)?

    func read(_ values: [String: Value]) -> Value { values[valueKey] ?? defaultValue }

    func write(_ values: inout [String: Value], _ value: Value) {
        values[valueKey] = value == defaultValue ? nil : value
    }

    /// The same setting by another key.
    func alias(_ key: String, _ reason: String) -> Setting {
        var alias = self
        alias.key = key
        alias.reason = reason
        return alias
    }

    /// The part of the key before the dot: the table in the file.
    package var section: String { String(key.prefix { $0 != "." }) }

    /// The part of the key after the dot.
    package var name: String { String(key.drop { $0 != "." }.dropFirst()) }

    /// The name that errors and help give the flag: etcd's when there is one, else the key.
    package var flagName: String { flag?.name ?? key }

    /// The environment variables that set this, ours first.
    package var environmentNames: [String] {
        var names = [Self.environmentName(prefix: "MOONRAFT", key)]
        if let flag {
            names += ([flag.name] + (EtcdFlags.formerNames[flag.name] ?? []))
                .map { Self.environmentName(prefix: "ETCD", $0) }
        }
        return names
    }

    static func environmentName(prefix: String, _ name: String) -> String {
        let upper = name.uppercased().map { $0 == "-" || $0 == "." ? "_" : String($0) }.joined()
        return "\(prefix)_\(upper)"
    }

    /// Whether `moonctl config apply` can change it. A setting that needs a restart is never replicated, so no applied value
    /// can keep a member from starting.
    package var isReplicated: Bool { scope != .member && effect == .live }

    /// Scope and effect in words, for the reference page.
    var scopeText: String {
        let change =
            switch effect {
            case .live: isReplicated ? "changes with `moonctl config apply` or SIGHUP" : "changes with SIGHUP"
            case .restart: "needs a restart"
            case .startOnly: "concerns only the start"
            }
        return "Belongs to \(scope == .member ? "a member" : "the cluster"), and \(change)."
    }
}

// How a setting's value is read from TOML and from text, checked against its bounds, and printed.

extension Setting {
    typealias Problem = SettingText.Problem

    /// Reads a value of the file.
    ///
    /// - Throws: an error with its location if the type is wrong, the text is malformed or the value is out of bounds.
    package func value(_ toml: TOMLValue) throws(ConfigurationError) -> Value {
        do {
            return try checked(try unchecked(toml))
        } catch {
            throw ConfigurationError(location: toml.location, message: "\(key): \(error.message)")
        }
    }

    /// Reads a value of a flag or an environment variable.
    package func value(text: String) throws(SettingText.Problem) -> Value { try checked(try unchecked(text: text)) }

    /// Reads a value that was written for etcd, which starts with numbers beyond our bounds.
    ///
    /// - Returns: the value, and a warning if it is not the given one.
    func roundedValue(text: String) throws(SettingText.Problem) -> (value: Value, warning: String?) {
        // etcd has unsigned numbers.
        let given = try unchecked(text: UInt64(text).map { String(Int(clamping: $0)) } ?? text)
        guard let (nearest, isPositive) = nearestBound(given), flag?.beyondBounds != .error else {
            return (try checked(given), nil)
        }
        // To etcd, 0 mostly means the default or no limit. Our lowest value would be the opposite.
        let value = isPositive && flag?.beyondBounds != .useDefault ? nearest : defaultValue
        return (value, "\(text) is out of range, expected \(bounds); using \(Self.text(value))")
    }

    /// Nil if the value is within its bounds.
    private func nearestBound(_ value: Value) -> (Value, isPositive: Bool)? {
        func bound<Number: Comparable & AdditiveArithmetic>(
            _ number: Number, _ range: ClosedRange<Number>, _ make: (Number) -> Value
        ) -> (Value, isPositive: Bool)? {
            range.contains(number) ? nil : (make(min(max(number, range.lowerBound), range.upperBound)), number > .zero)
        }
        switch (kind, value) {
        case (.integer(let range), .integer(let number)): return bound(number, range) { .integer($0) }
        case (.duration(let range), .duration(let duration)): return bound(duration, range) { .duration($0) }
        case (.size(let range), .size(let bytes?)), (.quota(let range), .size(let bytes?)):
            return bound(bytes, range) { .size($0) }
        default: return nil
        }
    }

    private func unchecked(text: String) throws(Problem) -> Value {
        if flag?.zeroIsDefault == true, text == "0" || text == "0s" { return defaultValue }
        switch kind {
        case .string, .retention: return .string(text)
        case .choice(let choices): return .string(choices.first { $0.lowercased() == text.lowercased() } ?? text)
        case .boolean: return .boolean(try SettingText.boolean(text))
        case .integer: return .integer(try SettingText.integer(text))
        case .duration:
            if flag?.plainNumberIsMilliseconds == true, let milliseconds = Int32(text) {
                return .duration(.milliseconds(milliseconds))
            }
            return .duration(try SettingText.duration(text))
        case .size: return .size(try SettingText.size(text))
        case .quota: return try quota(text: text)
        case .urls: return .urls(text.isEmpty ? [] : try EndpointURL.list(text).sorted())
        case .strings: return .strings(SettingText.list(text))
        }
    }

    /// A value of etcd's configuration file as its flag takes it. There, a plain number is a duration in nanoseconds.
    func flagText(etcdFileText text: String) -> String {
        guard case .duration = kind, flag?.plainNumberIsMilliseconds != true, let number = Int(text) else {
            return text
        }
        return number == 0 ? text : text + "ns"
    }

    private func unchecked(_ toml: TOMLValue) throws(Problem) -> Value {
        switch kind {
        case .string, .choice:
            return .string(try text(toml))
        case .boolean:
            guard let truth = toml.boolean else { throw wrongType(toml) }
            return .boolean(truth)
        case .integer:
            guard let number = toml.integer else { throw wrongType(toml) }
            return .integer(number)
        case .duration:
            return .duration(try SettingText.duration(try text(toml)))
        case .size:
            if let bytes = toml.integer { return .size(bytes) }
            return .size(try SettingText.size(try text(toml)))
        case .quota:
            if let bytes = toml.integer { return try quota(text: String(bytes)) }
            return try quota(text: try text(toml))
        case .retention:
            if let number = toml.integer { return .string(String(number)) }
            return .string(try text(toml))
        case .urls:
            var urls: [EndpointURL] = []
            for text in try texts(toml) { urls.append(try EndpointURL(text)) }
            return .urls(urls.sorted())
        case .strings: return .strings(try texts(toml))
        }
    }

    private func texts(_ toml: TOMLValue) throws(Problem) -> [String] {
        guard let elements = toml.array else { throw wrongType(toml) }
        var texts: [String] = []
        for element in elements { texts.append(try text(element)) }
        return texts
    }

    private func text(_ toml: TOMLValue) throws(Problem) -> String {
        guard let text = toml.string else { throw wrongType(toml) }
        // File names and addresses go to the system as C strings, which end at a zero byte.
        guard !text.utf8.contains(0) else { throw Problem(message: "the text contains the character U+0000") }
        return text
    }

    private func quota(text: String) throws(Problem) -> Value {
        if text == "off" { return .size(nil) }
        if let number = Int(text), number <= 0 {
            return number == 0 ? defaultValue : .size(nil)
        }
        return .size(try SettingText.size(text))
    }

    private func wrongType(_ toml: TOMLValue) -> Problem {
        Problem(message: "expected \(expectation), found \(toml.typeName)")
    }

    private func checked(_ value: Value) throws(Problem) -> Value {
        switch (kind, value) {
        case (.integer(let range), .integer(let number)):
            guard range.contains(number) else { throw outOfRange(Self.text(value)) }
        case (.duration(let range), .duration(let duration)):
            guard range.contains(duration) else { throw outOfRange(SettingText.text(duration)) }
        case (.size(let range), .size(let bytes?)), (.quota(let range), .size(let bytes?)):
            guard range.contains(bytes) else { throw outOfRange(SettingText.text(size: bytes)) }
        case (.choice(let choices), .string(let text)):
            guard choices.contains(text) else {
                throw Problem(message: "expected \(expectation), found \"\(text)\"")
            }
        case (.urls, .urls(let urls)):
            // A duplicate URL counts once, as in etcd.
            var unique: [EndpointURL] = []
            for url in urls where !unique.contains(url) { unique.append(url) }
            return .urls(unique)
        default: break
        }
        return value
    }

    private func outOfRange(_ found: String) -> Problem {
        Problem(message: "\(found) is out of range, expected \(bounds)")
    }

    /// The bounds in words; empty for kinds without.
    package var bounds: String {
        switch kind {
        case .integer(let range):
            range.upperBound == Int.max ? "\(range.lowerBound) or more" : "\(range.lowerBound) to \(range.upperBound)"
        case .duration(let range):
            "\(SettingText.text(range.lowerBound)) to \(SettingText.text(range.upperBound))"
        case .size(let range), .quota(let range):
            "\(SettingText.text(size: range.lowerBound)) to \(SettingText.text(size: range.upperBound))"
        case .choice(let choices): choices.map { "\"\($0)\"" }.joined(separator: ", ")
        case .string, .boolean, .retention, .urls, .strings: ""
        }
    }

    /// A description of the accepted values, for error messages.
    private var expectation: String {
        switch kind {
        case .string: "a string"
        case .boolean: "true or false"
        case .integer: "an integer"
        case .duration: "a duration with its unit in quotes, such as \"100ms\" or \"5s\""
        case .size: "a size such as \"64MiB\", or a number of bytes"
        case .quota: "a size such as \"2GiB\", a number of bytes, or \"off\""
        case .retention: "a duration such as \"10m\", or a number of hours or of revisions"
        case .urls: "an array of URLs such as [\"http://127.0.0.1:2379\"]"
        case .strings: "an array of strings"
        case .choice(let choices): "one of " + choices.map { "\"\($0)\"" }.joined(separator: ", ")
        }
    }

    /// The type in words, for the reference page.
    package var typeName: String {
        switch kind {
        case .string: "string"
        case .boolean: "boolean"
        case .integer: unit.isEmpty ? "integer" : "integer, \(unit)"
        case .duration: "duration"
        case .size: "size"
        case .quota: "size or \"off\""
        case .retention: "duration or number"
        case .urls: "array of URLs"
        case .strings: "array of strings"
        case .choice: "one of"
        }
    }

    /// The value in TOML syntax.
    package static func text(_ value: Value) -> String {
        switch value {
        case .string(let text): TOMLText.quoted(text)
        case .boolean(let truth): truth ? "true" : "false"
        case .integer(let number): String(number)
        case .duration(let duration): TOMLText.quoted(SettingText.text(duration))
        case .size(let bytes): TOMLText.quoted(bytes.map(SettingText.text(size:)) ?? "off")
        case .urls(let urls): "[" + urls.map { TOMLText.quoted($0.description) }.joined(separator: ", ") + "]"
        case .strings(let texts): "[" + texts.map(TOMLText.quoted).joined(separator: ", ") + "]"
        }
    }
}

/// The settings that restrict access. Other names that have no effect cause a warning, because etcd accepts them too. A name
/// that is meant for one of these stops the start, because the member would be less safe than its operator believes.
enum Restrictions {
    static let keys = [
        "client-tls.client-cert-auth", "client-tls.trusted-ca-file", "client-tls.crl-file",
        "client-tls.allowed-names", "client-tls.allowed-hostnames",
        "peer-tls.client-cert-auth", "peer-tls.trusted-ca-file", "peer-tls.crl-file",
        "peer-tls.allowed-names", "peer-tls.allowed-hostnames",
        "tls.min-version", "tls.cipher-suites", "auth.token-ttl", "auth.users-file",
        "clients.hosts", "clients.json-gateway", "plugins.secret-prefixes",
    ]

    /// Names that are right only inside a section of etcd's file, in the TOML file, or in etcd 3.3.
    private static let misplacedKeys = [
        "allowed-cn", "allowed-hostname", "crl-file", "ca-file", "peer-ca-file", "auth", "client-tls", "peer-tls",
    ]
    private static let etcdSections = ["client-transport-security", "peer-transport-security"]
    private static let variablePrefixes = ["MOONRAFT_CLIENT_TLS_", "MOONRAFT_PEER_TLS_", "MOONRAFT_TLS_"]
    private static let maxTypos = 2

    /// Whether an unknown key at the top of etcd's file is meant to restrict access.
    static func isMeant(byKey key: String, _ table: SettingTable) -> Bool {
        let key = key.replacing("_", with: "-")
        let flags = keys.compactMap { table.byKey[$0]?.flagName }
        return misplacedKeys.contains(key) || resembles(key, keys + flags + etcdSections)
    }

    /// The same for an unknown environment variable.
    static func isMeant(byVariable name: String, _ table: SettingTable) -> Bool {
        // Kubernetes sets such variables for each service.
        let isOfService = name.firstRange(of: "_PORT") != nil || name.hasSuffix("_SERVICE_HOST")
        let variables = keys.flatMap { table.byKey[$0]?.environmentNames ?? [] }
        return !isOfService && (variablePrefixes.contains(where: name.hasPrefix) || resembles(name, variables))
    }

    private static func resembles(_ name: String, _ known: [String]) -> Bool {
        EditDistance.nearest(to: name, among: known).map { EditDistance.between($0, name) <= maxTypos } ?? false
    }
}
