import Testing

@testable import moonctl

// Help that helps: examples that work, suggestions for mistyped words, colours only where they are wanted.
struct HelpTests {
    private func parse(_ line: String) throws(CommandError) -> Invocation {
        try Invocation(try TxnText.words(Array(line.utf8)), root: Moonctl.root, globals: GlobalOptions.flags)
    }

    /// The paths to all commands.
    private func paths(_ path: [Command] = [Moonctl.root]) -> [[Command]] {
        [path] + (path.last?.subcommands ?? []).flatMap { paths(path + [$0]) }
    }

    @Test func everyCommandHasExamples() throws {
        let paths = paths()
        #expect(paths.count > 60)
        for path in paths {
            let title = path.map(\.name).joined(separator: " ")
            #expect(!Examples.of(path).isEmpty, "\(title) has none")
            let page = HelpText.page(try parse(path.dropFirst().map(\.name).joined(separator: " ") + " --help"))
            #expect(page.contains("EXAMPLES:\n\t"))
        }
        let titles = Set(paths.map { $0.dropFirst().map(\.name).joined(separator: " ") })
        #expect(Set(Examples.all.keys).subtracting(titles).isEmpty)
    }

    @Test func everyExampleIsACommandLine() throws {
        for (title, examples) in Examples.all {
            for example in examples {
                // What a shell would read itself.
                let line = example.line.split(separator: " < ")[0]
                let invocation = try parse(String(line.dropFirst("moonctl ".count)))
                #expect(line.hasPrefix("moonctl "))
                if !title.isEmpty { #expect(invocation.title == "moonctl " + title) }
                #expect(invocation.command.run != nil)
            }
        }
    }

    @Test func mistypedWordsGetASuggestion() {
        for (line, suggestion) in [
            ("gte a", "'moonctl get'"), ("endpont health", "'moonctl endpoint'"),
            ("member lst", "'moonctl member list'"), ("ls", "'moonctl get --prefix --keys-only'"),
            ("grant-role a b", "'moonctl user grant-role'"), ("status", "'moonctl endpoint status'"),
            ("snapshot restore f", "'moonraft snapshot restore'"), ("p a", "'moonctl plugin' or 'moonctl put'"),
            ("get a --prefx", "--prefix"), ("get a -prefix", "--prefix"), ("get a --endpoint=b", "--endpoints"),
        ] {
            do throws(CommandError) {
                _ = try parse(line)
                Issue.record("\(line) was accepted")
            } catch {
                #expect(
                    error.hint?.hasPrefix("Did you mean \(suggestion)? Run ") == true, "\(line): \(error.hint ?? "")")
            }
        }
        for line in ["xyzzy", "get a --xyzzy", "lease q"] {
            do throws(CommandError) {
                _ = try parse(line)
            } catch {
                #expect(error.hint?.hasPrefix("Run ") == true)
            }
        }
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
