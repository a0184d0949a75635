// The plugin commands that work on local files. `moonraft` has their code, and moonctl only passes them on. So users
// need one program for plugins, and these commands need no Lua or LMDB in moonctl.

import ArgumentParser
import Glibc
import MoonraftCommandKit

/// A command of `moonraft plugin`, which replaces this process. That program reads all words after the command's name.
protocol LocalPluginCommand: ParsableCommand {
    var arguments: [String] { get set }
}

extension LocalPluginCommand {
    /// Returns only if `moonraft` cannot be started.
    func run() throws {
        // The help and the usage errors of `moonraft` then name the program that the user has typed.
        setenv("MOONCTL_FORWARDED", "1", 1)
        try ServerProgram.run(["moonraft", "plugin", Self.name] + arguments, for: "plugin \(Self.name)")
    }
}

enum LocalPluginCommands {
    /// Without those that the help shows first.
    static let all: [any ParsableCommand.Type] = [
        Check.self, Patterns.self, Replay.self, Scan.self, Digest.self, Pack.self, Types.self,
    ]

    struct New: LocalPluginCommand {
        static let configuration = CommandConfiguration(
            commandName: "new", abstract: "Creates a plugin with a test that passes.")
        @Argument(completion: .directory) var arguments: [String] = []
    }

    struct Test: LocalPluginCommand {
        static let configuration = CommandConfiguration(commandName: "test", abstract: "Runs the tests of plugins.")
        @Argument(completion: .file()) var arguments: [String] = []
    }

    struct Check: LocalPluginCommand {
        static let configuration = CommandConfiguration(
            commandName: "check", abstract: "Checks the manifest and the code of plugins.")
        @Argument(completion: .file()) var arguments: [String] = []
    }

    struct Patterns: LocalPluginCommand {
        static let configuration = CommandConfiguration(
            commandName: "patterns", abstract: "Shows which request patterns of real clients a policy breaks.")
        @Argument(completion: .file()) var arguments: [String] = []
    }

    struct Replay: LocalPluginCommand {
        static let configuration = CommandConfiguration(
            commandName: "replay", abstract: "Shows which past requests a policy would have rejected.")
        @Argument(completion: .file()) var arguments: [String] = []
    }

    struct Scan: LocalPluginCommand {
        static let configuration = CommandConfiguration(
            commandName: "scan",
            abstract: "Shows which keys a policy would reject now; with --live, in a running cluster.")
        @Argument(completion: .file()) var arguments: [String] = []
    }

    struct Digest: LocalPluginCommand {
        static let configuration = CommandConfiguration(
            commandName: "digest", abstract: "Prints the digests of plugins.")
        @Argument(completion: .file()) var arguments: [String] = []
    }

    struct Pack: LocalPluginCommand {
        static let configuration = CommandConfiguration(
            commandName: "pack",
            abstract: "Checks and tests a plugin, and prints it as an archive for the Swift library.")
        @Argument(completion: .file()) var arguments: [String] = []
    }

    struct Types: LocalPluginCommand {
        static let configuration = CommandConfiguration(
            commandName: "types", abstract: "Prints the types of the plugin API for editors.")
        @Argument(help: .ignored) var arguments: [String] = []
    }
}
