/// Arguments of the commands that Moonraft suggests to an operator.
package enum ShellWord {
    /// The word as a POSIX shell reads it back: in single quotes, unless no character of it has a meaning there.
    package static func quoted(_ word: String) -> String {
        let isPlain =
            !word.isEmpty && word.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-_.:/@".contains($0)) }
        return isPlain ? word : "'" + word.replacing("'", with: #"'\''"#) + "'"
    }
}
