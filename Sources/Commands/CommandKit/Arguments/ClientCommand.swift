import ArgumentParser
import CMoonraftSupport
import Glibc

/// A command that does work, unlike a group of commands.
package protocol ClientCommand: AsyncParsableCommand {
    /// Whether it can destroy data or stop clients. Such a command first prints the context that it uses.
    static var isDangerous: Bool { get }
    /// The error for a wrong number of arguments, where it must have etcdctl's wording.
    static var argumentCountError: String? { get }

    var global: GlobalFlags { get }
}

extension ClientCommand {
    package static var isDangerous: Bool { false }
    package static var argumentCountError: String? { nil }
}

extension ParsableCommand {
    /// Every command of moonctl states its name in its configuration.
    package static var name: String { configuration.commandName ?? "" }
}

extension ArgumentHelp {
    /// For extra arguments that etcdctl accepts and ignores.
    package static var ignored: ArgumentHelp { .private }
}

/// The command line.
package enum Arguments {
    /// The arguments as raw bytes, because a key need not be valid UTF-8.
    package static let all = Array(words.dropFirst())
    static let programPath = words.first ?? []

    private static let words: [[UInt8]] = {
        let arguments = moonraft_arguments()
        return (0...).lazy.map { arguments[$0] }.prefix { $0 != nil }.compactMap { argument in
            argument.map { Array(UnsafeRawBufferPointer(start: $0, count: strlen($0))) }
        }
    }()
}

/// The value of a variable; nil when it is not set or empty.
package func environment(_ name: String) -> String? {
    guard let value = getenv(name), value.pointee != 0 else { return nil }
    return String(cString: value)
}
