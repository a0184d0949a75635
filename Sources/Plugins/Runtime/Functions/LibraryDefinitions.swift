/// The functions that read other languages and formats. All of them are written in C, and may be called everywhere.
enum LibraryDefinitions {
    static let regexCompile = native(
        "regex", "compile", [pattern, flags], ["moonraft.regex?", "string?"],
        "A regular expression, or nil and the error in the pattern. Flags: i, m, s, x, u.")
    static let regexTest = native(
        "regex", "test", [pattern, text, flags], ["boolean"],
        "Whether a regular expression matches somewhere in the text.")
    static let regexMatch = native(
        "regex", "match", [pattern, text, flags], ["string|false|nil ..."],
        "The groups of the first match of a regular expression, or nil.")
    static let compiledTest = native(":regex", "test", [text], ["boolean"], "Whether it matches somewhere in the text.")
    static let compiledMatch = native(
        ":regex", "match", [text], ["string|false|nil ..."],
        "The groups of the first match, or the whole match if there are no groups; nil without a match.")
    static let compiledFind = native(
        ":regex", "find", [text, .init("init?", "integer")], ["integer?", "integer?", "string|false ..."],
        "The first and last byte of the first match, and its groups; nil without a match.")
    static let compiledReplace = native(
        ":regex", "gsub", [text, .init("replacement", "string|table|function"), .init("n?", "integer")],
        ["string", "integer"], "The text with the matches replaced as by `string.gsub`, and their number.")

    private static let pattern = HostFunction.Parameter("pattern", "string")
    private static let flags = HostFunction.Parameter("flags?", "string")
    private static let text = HostFunction.Parameter("text", "string")

    private static func native(
        _ module: String, _ name: String, _ parameters: [HostFunction.Parameter], _ returns: [String], _ summary: String
    ) -> HostFunction.Definition {
        HostFunction.Definition(module, name, .everything, parameters, returns: returns, native: true, summary)
    }
}
