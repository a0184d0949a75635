import Configuration
import FoundationEssentials

/// Takes a command's own flags out of the arguments. The rest are settings and the file.
struct OwnFlags {
    private var arguments: [String]
    /// Set by `onlyOperand` and `configuration`.
    private(set) var operand = ""

    init(_ arguments: [String]) { self.arguments = arguments }

    /// The value of a flag. If the flag is given several times, the last value counts.
    mutating func text(_ names: String...) throws -> String? {
        var found: String?
        var position = 0
        while position < arguments.count {
            let (name, inline) = Self.parts(arguments[position])
            guard let name, names.contains(name) else {
                position += 1
                continue
            }
            let spelling = arguments.remove(at: position)
            if let inline {
                found = inline
            } else if position < arguments.count {
                found = arguments.remove(at: position)
            } else {
                throw ConfigurationError(message: "flag needs an argument: \(spelling)")
            }
        }
        return found
    }

    /// The value of a Boolean flag. A flag without a value means true.
    mutating func truth(_ name: String) throws -> Bool? {
        var found: Bool?
        for (position, argument) in arguments.enumerated().reversed() {
            let (given, inline) = Self.parts(argument)
            guard given == name else { continue }
            arguments.remove(at: position)
            if found != nil { continue }
            switch inline {
            case nil, "true"?, "1"?, "t"?: found = true
            case "false"?, "0"?, "f"?: found = false
            case let other?:
                throw ConfigurationError(
                    message: "--\(name): expected true or false, found \"\(other)\"")
            }
        }
        return found
    }

    private static func parts(_ argument: String) -> (name: String?, inline: String?) {
        guard argument.hasPrefix("-"), argument != "-", argument != "--" else { return (nil, nil) }
        let body = argument.drop { $0 == "-" }
        let name = body.prefix { $0 != "=" }
        return (String(name), body.count > name.count ? String(body.dropFirst(name.count + 1)) : nil)
    }

    mutating func onlyOperand(_ refusal: String) throws -> String {
        if let flag = arguments.first(where: { $0.hasPrefix("-") && $0 != "-" }) {
            throw ConfigurationError(message: "flag provided but not defined: \(flag)")
        }
        guard arguments.count == 1 else { throw ConfigurationError(message: refusal) }
        operand = arguments[0]
        return operand
    }

    /// Loads the settings from the remaining arguments, the environment variables and the file.
    mutating func configuration(_ refusal: String) throws -> LoadedConfiguration {
        let (loaded, operands) = try configurationAndOperands()
        guard operands.count == 1 else { throw ConfigurationError(message: refusal) }
        operand = operands[0]
        return loaded
    }

    /// The same for a command with any number of operands.
    func configurationAndOperands() throws -> (LoadedConfiguration, operands: [String]) {
        let flags = try CommandLineFlags(arguments, takesOperands: true)
        let loaded = try LoadedConfiguration(flags: flags, environment: ProcessInfo.processInfo.environment)
        return (loaded, flags.operands)
    }
}
