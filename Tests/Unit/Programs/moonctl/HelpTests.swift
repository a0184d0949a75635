import MoonraftText
import Testing

@testable import MoonraftCommandFixture
@testable import MoonraftCommandKit
@testable import moonctl

// Help that helps: examples that work, suggestions for mistyped words, colours only where they are wanted.
struct HelpTests {
    private func examples(_ discussion: String) -> [String] {
        discussion.split(separator: "\n").filter { $0.hasPrefix("  moonctl ") }.map {
            // Without what a shell would read itself.
            String($0.dropFirst("  moonctl ".count).split(separator: " < ")[0].split(separator: " > ")[0])
        }
    }

    @Test func helpHasSeveralForms() throws {
        let console = try Console()
        for (line, usage) in [
            ("", "moonctl <options> <subcommand>"), ("help", "moonctl <options> <subcommand>"),
            ("lease", "moonctl lease <subcommand>"), ("help lease gr", "moonctl lease grant "),
            ("lease keep -h", "moonctl lease keep-alive "), ("-h del a b c", "moonctl del "),
        ] {
            let outcome = try console.run(line)
            #expect(outcome.code == 0 && outcome.out.contains("USAGE: " + usage), "\(line)")
        }
        #expect(try console.run("--help >/dev/full").code == 6)
    }

    @Test func everyCommandHasExamplesThatParse() throws {
        for line in examples(Moonctl.configuration.discussion) { #expect(try parse(line) is any ClientCommand) }
        for (path, command) in allCommands() where command.configuration.subcommands.isEmpty {
            // `moonraft` prints the help of these.
            if command is any LocalPluginCommand.Type { continue }
            // Only the Helm chart runs this one.
            if command is CreateSecretsCommand.Type { continue }
            let lines = examples(command.configuration.discussion)
            #expect(command is any ClientCommand.Type && !lines.isEmpty, "\(path)")
            for line in lines { #expect(try type(of: parse(line)) == command, "\(line)") }
        }
    }

    @Test func aLocalPluginCommandGetsTheWordsAfterItsName() throws {
        for (line, words) in [
            ("plugin replay p --user=a -w x -- y", ["p", "--user=a", "-w", "x", "--", "y"]),
            ("--endpoints a:1 plugin test p", ["p"]), ("help plugin new", ["--help"]),
        ] {
            #expect(try (parse(line) as? any LocalPluginCommand)?.arguments == words, "\(line)")
        }
    }

    @Test func mistypedWordsGetASuggestion() {
        for (line, suggestion) in [
            ("gte a", "'moonctl get'"), ("endpont health", "'moonctl endpoint'"),
            ("member lst", "'moonctl member list'"), ("ls", "'moonctl get --prefix --keys-only'"),
            ("grant-role a b", "'moonctl user grant-role'"), ("status", "'moonctl endpoint status'"),
            ("snapshot restore f", "'moonraft snapshot restore'"), ("p a", "'moonctl plugin' or 'moonctl put'"),
            ("get a -prefix", "--prefix"),
        ] {
            #expect(parseError(line)?.hint?.hasPrefix("Did you mean \(suggestion)? Run ") == true, "\(line)")
        }
        for (line, flag) in [
            ("get a --prefx", "--prefix"), ("get --endpoint=b", "--endpoints"), ("--usr get", "--user"),
        ] {
            #expect(parseError(line)?.message?.hasSuffix("Did you mean '\(flag)'?") == true, "\(line)")
        }
        for line in ["xyzzy", "get a --xyzzy", "lease q"] { #expect(parseError(line)?.hint?.hasPrefix("Run ") == true) }
    }

    @Test func coloursAreForTerminals() {
        for (choice, isTerminal, isForbidden, expected) in [
            (Palette.Choice.auto, true, false, true), (.auto, false, false, false), (.auto, true, true, false),
            (.always, false, true, true), (.never, true, false, false), (nil, true, false, true),
        ] as [(Palette.Choice?, Bool, Bool, Bool)] {
            #expect(Palette.hasColors(choice, isTerminal: isTerminal, isForbidden: isForbidden) == expected)
        }
        let palette = Palette(isOn: true)
        #expect(palette.message("Error: no") == "\u{1B}[31mError:\u{1B}[0m no")
        #expect(Palette.plain.message("Error: no") == "Error: no")
        #expect(palette.message("Errors") == "Errors")
    }
}
