import ArgumentParser

/// A command that does work, unlike a group of commands.
protocol ClientCommand: AsyncParsableCommand {
    /// Whether it can destroy data or stop clients. Such a command first prints the context that it uses.
    static var isDangerous: Bool { get }
    /// The error for a wrong number of arguments, where it must have etcdctl's wording.
    static var argumentCountError: String? { get }

    var global: GlobalFlags { get }
}

extension ClientCommand {
    static var isDangerous: Bool { false }
    static var argumentCountError: String? { nil }
}

extension ParsableCommand {
    /// Every command of moonctl states its name in its configuration.
    static var name: String { configuration.commandName ?? "" }
}

extension ArgumentHelp {
    /// For extra arguments that etcdctl accepts and ignores.
    static var ignored: ArgumentHelp { .private }
}
