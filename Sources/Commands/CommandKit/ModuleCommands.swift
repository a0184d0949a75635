import ArgumentParser

/// What a module adds to moonctl.
package struct ModuleCommands: Sendable {
    package typealias List = [any ParsableCommand.Type]

    package let topLevel: List
    package let auth: List
    /// Commands of `plugin`, by their heading in its help.
    package let everydayPlugin: List
    package let clusterPlugin: List

    package init(topLevel: List = [], auth: List = [], everydayPlugin: List = [], clusterPlugin: List = []) {
        self.topLevel = topLevel
        self.auth = auth
        self.everydayPlugin = everydayPlugin
        self.clusterPlugin = clusterPlugin
    }
}

/// A command that does in a running cluster what another one of its group does with local files. Users type the name of
/// the other one, with `--live` or `--endpoints`.
package protocol LiveCommand: ClientCommand {
    static var localName: String { get }
}
