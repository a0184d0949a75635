// `plugin promote | drop`: the two ends of a shadow that `plugin push --shadow` has added.

import ArgumentParser

struct PluginPromote: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "promote", abstract: "Stores a new set in which a shadow's version decides.",
        discussion: """
            EXAMPLES:
              # The new version has decided as it should; `plugin activate` then enforces it
              moonctl plugin promote rate-limit
            """)

    @Argument(help: "The id of the shadow, or the name of its package.") var shadow: String
    @OptionGroup var options: NewSetOptions
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        try await NewPluginSet.store(.promote(shadow), options, Session(self, printing: nil))
    }
}

struct PluginDrop: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "drop", abstract: "Stores a new set without a shadow.",
        discussion: """
            EXAMPLES:
              # Give up the new version; `plugin activate` then stops it
              moonctl plugin drop rate-limit
            """)

    @Argument(help: "The id of the shadow, or the name of its package.") var shadow: String
    @OptionGroup var options: NewSetOptions
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        try await NewPluginSet.store(.drop(shadow), options, Session(self, printing: nil))
    }
}
