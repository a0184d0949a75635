import CMoonraftTerminal
import Glibc
import MoonraftText

/// The terminal in which the command was started. Passwords may also come from a pipe.
package enum Terminal {
    /// Asks on standard error, which is not redirected with the output, and reads one line without echo.
    static func askPassword(_ prompt: String) throws(CommandError) -> String {
        // Before the prompt, because the terminal would show a quick reply, and this call would then discard it.
        let isHidden = moonraft_terminal_hide_input() == 0
        var output = Output()
        output.errorText(prompt)
        output.flush()
        let line = readLine()
        if isHidden { moonraft_terminal_show_input() }
        output.error("")
        output.flush()
        return try password(in: line)
    }

    package static func password(in line: [UInt8]) throws(CommandError) -> String {
        guard let text = try? TextFile.text(line) else { throw .badArguments("the password is not UTF-8 text") }
        return SettingText.trimmed(text)
    }

    /// Asks on standard error. Anything but a yes is a no.
    package static func confirm(_ question: String) -> Bool {
        var output = Output()
        output.errorText("\(question) [y/N] ")
        output.flush()
        return ["y", "yes"].contains(SettingText.trimmed(String(decoding: readLine(), as: UTF8.self)).lowercased())
    }

    /// Reads from the terminal from now on, if the process has one.
    package static func attachInput() {
        let descriptor = open("/dev/tty", O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { return }
        dup2(descriptor, STDIN_FILENO)
        close(descriptor)
    }

    /// Asks for a new password twice.
    package static func askNewPassword(of user: String) throws(CommandError) -> String {
        let password = try askPassword("Password of \(user): ")
        if password.isEmpty { throw .badArguments("empty password") }
        if try askPassword("Type password of \(user) again for confirmation: ") != password {
            throw .badArguments("given passwords are different")
        }
        return password
    }

    /// Reads a line byte by byte, because the bytes after it belong to the next prompt or to the command.
    package static func readLine() -> [UInt8] {
        var line: [UInt8] = []
        var byte: UInt8 = 0
        while true {
            let count = read(STDIN_FILENO, &byte, 1)
            if count < 0, errno == EINTR { continue }
            if count <= 0 || byte == 0x0A { return line }
            line.append(byte)
        }
    }
}
