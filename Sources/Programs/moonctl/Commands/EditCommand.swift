import ArgumentParser
import FoundationEssentials
import Glibc
import Moonraft
import MoonraftCommandKit

/// `edit`: changes a value in the user's editor. It never overwrites somebody else's change, and never loses the text.
struct EditCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "edit", abstract: "Edits the value of a key in $VISUAL or $EDITOR.",
        discussion: """
            EXAMPLES:
              # Change a value, or create the key. It keeps its lease.
              moonctl edit config/app.json
            """)

    @Argument(help: "The key.") var key: RawArgument
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        let session = try Session(self, printing: nil)
        let key = Key(bytes: Data(key.bytes))
        let old = try await session.perform { try await $0.get(key) }
        let before = old?.value.bytes ?? Data()
        let path = try Self.temporaryFile(for: key, holding: before)
        let kept = "Nothing was saved. Your text is in \(path)"
        let editor = environment("VISUAL") ?? environment("EDITOR") ?? "vi"
        // The variable may have arguments.
        let words = ["/bin/sh", "-c", "\(editor) \"$1\"", "sh", path].map { Array($0.utf8) }
        if let failure = await ChildProcess.run(words, adding: []) {
            throw CommandError(.error, "the editor \(editor) has failed: \(failure.reason)", hint: kept)
        }
        guard let edited = FileManager.default.contents(atPath: path) else {
            throw CommandError(.error, "cannot read \(path)")
        }
        let after = Self.value(edited, replacing: before)
        if after != before {
            do {
                try await save(Value(bytes: after), at: key, replacing: old, session)
            } catch {
                throw CommandError(
                    error.code, error.message, hint: error.hint.map { "\($0) Your text is in \(path)" } ?? kept)
            }
        }
        unlink(path)
        session.line(after == before ? "No changes" : "OK")
    }

    /// Editors end the last line with a line break. It is dropped unless the value had one.
    static func value(_ edited: Data, replacing old: Data) -> Data {
        edited.last == 0x0A && old.last != 0x0A ? edited.dropLast() : edited
    }

    private func save(_ value: Value, at key: Key, replacing old: KeyValue?, _ session: Session)
        async throws(CommandError)
    {
        let request = Transaction(if: [old.map(Condition.unchanged) ?? .absent(key)]) {
            Put(key, value, lease: old?.lease)
        }
        if try await !session.respond(to: request).succeeded {
            throw CommandError(.error, "somebody else has changed \(key) meanwhile")
        }
    }

    /// Only the user can read it. It has the key's extension, for the editor's highlighting.
    private static func temporaryFile(for key: Key, holding contents: Data) throws(CommandError) -> String {
        let ending = key.description.split(separator: ".").dropFirst().last ?? ""
        let suffix =
            (1...8).contains(ending.count) && ending.allSatisfy { $0.isASCII && $0.isLetter } ? ".\(ending)" : ""
        var template = Array("\(environment("TMPDIR") ?? "/tmp")/moonctl-edit-XXXXXX\(suffix)".utf8CString)
        let descriptor = mkstemps(&template, Int32(suffix.utf8.count))
        let path = String(decoding: template.dropLast().map(UInt8.init(bitPattern:)), as: UTF8.self)
        defer { close(descriptor) }
        guard descriptor >= 0, Output.write(Array(contents), descriptor) else {
            throw CommandError(.error, "cannot write \(path): \(String(cString: strerror(errno)))")
        }
        return path
    }
}
