/// The functions that read other languages and formats. All of them are written in C, and may be called everywhere.
enum LibraryDefinitions {
    static let jsonEncode = native(
        "json", "encode", [.init("value", "any"), .init("options?", "{invalid: \"error\"|\"replace\"}")], ["string"],
        "JSON text with sorted keys.")
    static let jsonDecode = native(
        "json", "decode", [text], ["any", "string?", "\"limit\"?"],
        "The value; or nil, why the text cannot be read, and `limit` if it may be JSON nevertheless.")
    static let jsonGet = native(
        "json", "get", [text, path], ["any", "string?", "\"limit\"?"],
        "One field of a JSON text, or nil if there is none. It fails like `decode`, and is faster.")
    static let jsonFind = native(
        "json", "find", [text, path], ["{type: string, text: string?}[]?", "string?"],
        "The first and last occurrence of a field in any JSON text, with exact numbers; nil and why if it is not JSON.")
    static let jsonSet = native(
        "json", "set", [text, path, .init("value?", "any")], ["string?", "string?", "\"limit\"?"],
        "The JSON text with one field changed, or removed without a value. Every other byte stays.")
    static let jsonArray = native("json", "array", [.init("t?", "table")], ["table"], "Marks a table as a JSON array.")
    static let jsonIsArray = native(
        "json", "is_array", [.init("value", "any")], ["boolean"], "Whether a table is a JSON array.")
    static let jsonShape = native(
        "json", "shape", [.init("fields", "table<string, string>"), .init("closed?", "boolean")],
        ["fun(text: string): string?"],
        "A function that returns the error in a JSON document, or nil; path of a field = its type.")
    static let jsonSchema = native(
        "json", "schema",
        [
            .init("schema", "string|table|boolean"),
            .init("options?", "{decoded: boolean?, schemas: table<string, string|table|boolean>?}"),
        ], ["(fun(document: any): string?)?", "string?", "string?"],
        "A function that returns how a document violates a JSON Schema, or nil; nil and why if it is no schema.")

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

    static let yamlDecode = native(
        "yaml", "decode", [text], ["any", "string?"], "The value of one document, or nil and why the text is not YAML.")
    static let yamlDecodeAll = native(
        "yaml", "decode_all", [text], ["any[]?", "string?"],
        "The values of all documents, or nil and why the text is not YAML.")
    static let yamlEncode = native("yaml", "encode", [.init("value", "any")], ["string"], "YAML text with sorted keys.")

    static let protobufDecode = native(
        "protobuf", "decode", [bytes], ["table<integer, (integer|string)[]>?", "string?"],
        "The raw values of each field by its number, or nil and why the bytes are not a message.")
    static let protobufGet = native(
        "protobuf", "get", field, ["any", "string?"],
        "The value of a field; nil if it is absent; nil and the reason if it cannot be read.")
    static let protobufList = native(
        "protobuf", "list", field, ["any[]?", "string?"],
        "All values of a repeated field, packed or not; or nil and the reason.")
    static let kubernetesObject = native(
        "kubernetes", "object", [.init("value", "string")], ["moonraft.kubernetes_object?", "string?"],
        "The type and metadata of an object that the API server stored, or nil and the reason.")

    private static let bytes = HostFunction.Parameter("bytes", "string")
    private static let field = [bytes, .init("path", "integer|integer[]"), .init("type", "moonraft.protobuf_type")]
    private static let path = HostFunction.Parameter("path", "string|(string|integer)[]")
    private static let pattern = HostFunction.Parameter("pattern", "string")
    private static let flags = HostFunction.Parameter("flags?", "string")
    private static let text = HostFunction.Parameter("text", "string")

    private static func native(
        _ module: String, _ name: String, _ parameters: [HostFunction.Parameter], _ returns: [String], _ summary: String
    ) -> HostFunction.Definition {
        HostFunction.Definition(module, name, .everything, parameters, returns: returns, native: true, summary)
    }
}
