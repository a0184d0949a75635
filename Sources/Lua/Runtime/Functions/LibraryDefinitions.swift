/// The functions that read other languages and formats. All of them are written in C, and may be called everywhere.
enum LibraryDefinitions {
    static let jsonEncode = native(
        "json", "encode", [.init("value", "any"), .init("options?", "{invalid: \"error\"|\"replace\"}")], ["string"],
        """
        JSON text with sorted keys. An empty table becomes an object, unless `json.array` has marked it. A string that \
        is not UTF-8 raises an error, unless `invalid` is `replace`. The text can have 4 MiB, or a quarter of the VM's \
        memory if that is more.
        """)
    static let jsonDecode = native(
        "json", "decode", [text], ["any", "string?", "\"limit\"?"],
        """
        The value; or nil, why the text cannot be read, and `limit` if it may be JSON nevertheless. Integers outside \
        the signed 64-bit range become floats, but `encode` keeps their digits, and the text of each float that is still in its place.
        """)
    static let jsonGet = native(
        "json", "get", [text, path], ["any", "string?", "\"limit\"?"],
        """
        One field of a JSON text, or nil if there is none. It fails like `decode`, and is faster. But each call is \
        charged for the whole text.
        """)
    static let jsonFind = native(
        "json", "find", [text, path], ["{type: string, text: string?}[]?", "string?"],
        """
        The first and last occurrence of a field in any JSON text, with exact numbers; nil and why if it is not JSON. \
        It also reads ambiguous texts. `type` is the JSON type, and all but arrays and objects have a `text`, which is \
        the same for equal numbers.
        """)
    static let jsonSet = native(
        "json", "set", [text, path, .init("value?", "any")], ["string?", "string?", "\"limit\"?"],
        """
        The JSON text with one field changed, or removed without a value. Every other byte stays. It creates missing \
        objects along the path, and returns nil and a message if another value is in the way.
        """)
    static let jsonArray = native("json", "array", [.init("t?", "table")], ["table"], "Marks a table as a JSON array.")
    static let jsonIsArray = native(
        "json", "is_array", [.init("value", "any")], ["boolean"], "Whether a table is a JSON array.")
    static let jsonShape = native(
        "json", "shape", [.init("fields", "table<string, string>"), .init("closed?", "boolean")],
        ["fun(text: string): string?"],
        """
        A function that returns the error in a JSON document, or nil. It checks only the types of fields, and is \
        cheaper than a schema. The arguments are as in the configuration of the plugin key-validation.
        """)
    static let jsonSchema = native(
        "json", "schema",
        [
            .init("schema", "string|table|boolean"),
            .init(
                "options?",
                "{decoded: boolean?, formats: boolean?, ignored: string[]?, schemas: table<string, string|table|boolean>?}"
            ),
        ], ["(fun(document: any): string?)?", "string?", "string?", "string?"],
        """
        A function that returns how a document violates a JSON Schema, or nil; nil and why if it is no schema. The \
        third result warns of a misspelled keyword. The fourth names the keywords that are not checked although they \
        could change a verdict, except those in `ignored`. With `formats`, the keyword `format` is checked. \
        With `decoded`, the function takes a value instead of a text. \
        `schemas` has other schemas by URI for `$ref`; nothing is fetched. Messages never quote the document's values. \
        Compiling 1 KB costs about 10,000 instructions and checking it 250 to 3,000, so compile a schema once.
        """)

    static let regexCompile = native(
        "regex", "compile", [pattern, flags], ["moonraft.regex?", "string?"],
        """
        A regular expression, or nil and the error in the pattern. The flags are PCRE2's `i`, `m`, `s` and `x`, and \
        `u` for UTF-8. With the default budget, a group can repeat about 10,000 times.
        """)
    static let regexTest = native(
        "regex", "test", [pattern, text, flags], ["boolean"],
        """
        Whether a regular expression matches somewhere in the text. It compiles the pattern at each call, and raises \
        an error if it is invalid.
        """)
    static let regexMatch = native(
        "regex", "match", [pattern, text, flags], ["string|false|nil ..."],
        "The groups of the first match of a regular expression, or nil.")
    static let compiledTest = native(":regex", "test", [text], ["boolean"], "Whether it matches somewhere in the text.")
    static let compiledMatch = native(
        ":regex", "match", [text], ["string|false|nil ..."],
        """
        The groups of the first match, or the whole match if there are no groups; nil without a match. An unused group \
        is `false`.
        """)
    static let compiledFind = native(
        ":regex", "find", [text, .init("init?", "integer")], ["integer?", "integer?", "string|false ..."],
        """
        The first and last byte of the first match, and its groups; nil without a match. `^` does not match at a later \
        `init`.
        """)
    static let compiledReplace = native(
        ":regex", "gsub", [text, .init("replacement", "string|table|function"), .init("n?", "integer")],
        ["string", "integer"], "The text with the matches replaced as by `string.gsub`, and their number.")

    static let yamlDecode = native(
        "yaml", "decode", [text], ["any", "string?"],
        """
        The value of one document, or nil and why the text is not YAML. An empty text is `json.null`. A text can have \
        1 MiB, but above 250 KiB it needs a larger time budget.
        """)
    static let yamlDecodeAll = native(
        "yaml", "decode_all", [text], ["any[]?", "string?"],
        "The values of all documents, or nil and why the text is not YAML.")
    static let yamlEncode = native("yaml", "encode", [.init("value", "any")], ["string"], "YAML text with sorted keys.")

    static let protobufDecode = native(
        "protobuf", "decode", [bytes], ["table<integer, (integer|string)[]>?", "string?"],
        "The raw values of each field by its number, or nil and why the bytes are not a message.")
    static let protobufGet = native(
        "protobuf", "get", field, ["any", "string?"],
        """
        The value of a field; nil if it is absent; nil and the reason if it cannot be read. The path `{ 2, 1 }` is \
        field 1 of the message in field 2. If a field occurs twice, the last value wins and messages are merged, but a \
        `oneof` is not recognized. proto3 omits fields that are 0, false or empty. Unsigned values from 2^63 on are \
        negative, so compare them with `math.ult`. `type` is a scalar type of protobuf, `enum`, or `message` for bytes.
        """)
    static let protobufList = native(
        "protobuf", "list", field, ["any[]?", "string?"],
        """
        All values of a repeated field, packed or not; or nil and the reason. The fields along the path may be \
        repeated too.
        """)
    static let kubernetesObject = native(
        "kubernetes", "object", [.init("value", "string")], ["moonraft.kubernetes_object?", "string?"],
        """
        The `api_version`, `kind`, `name`, `namespace`, `uid`, `labels`, `annotations` and `encoding` of an object \
        that the API server stored, or nil and the reason. It reads protobuf and JSON, but neither CBOR nor encrypted \
        objects.
        """)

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

extension HostFunction {
    /// The functions with which a plugin changes how its hooks are called, or leaves their work to the host.
    var definitionOfHookOption: Definition {
        switch self {
        case .hookSkip:
            Definition(
                "hook", "skip", [.initialize], [.init("name", "\"authz\"|\"admit_mutate\"|\"admit_validate\"")],
                "The hook has nothing to do with this configuration, and is not called while the set is loaded.")
        case .hookPure:
            Definition(
                "hook", "pure", [.initialize], [.init("name", "\"authz\"|\"admit_validate\"")],
                """
                Lets the member cache the hook's decisions to allow. The hook must not keep variables between calls, \
                or use clocks or random numbers. Nothing is cached if it reads a value or `id.claims`, or calls a \
                function such as `kv.get`. Use `op:within` and `op:touches` rather than `op.key`, so that one decision \
                covers many keys.
                """
            )
        case .hookLeasePrefixes:
            Definition(
                "hook", "lease_prefixes", [.initialize], [.init("prefixes", "string[]")],
                """
                Makes `authz` as fast for a large lease as for a small one. List every prefix that it passes to `op:within` \
                or `op:touches`. In place of the keys of a lease, it then gets the ranges between these prefixes that have any.
                """)
        case .hookCertificates:
            Definition(
                "hook", "certificates", [.initialize], [],
                """
                `authn` also gets the SPIFFE id of a verified client certificate, if the call has no token. The \
                identity expires with the certificate, and an id that no plugin recognizes is ignored.
                """)
        case .hookOldValues:
            Definition(
                "hook", "old_values", [.initialize], [],
                "Each event of a key that existed before also has `old`, for `on_event` and for `sink:changes`.")
        case .hookRecords:
            Definition(
                "hook", "records", [.audit], [.init("rec", "moonraft.rec")], returns: ["boolean", "string?"],
                "Writes the record with every writer of `sink:records`, and counts it; true, or false and the reason.")
        default:
            Definition(
                "hook", "changes", [.onEvent], [.init("batch", "moonraft.event[]")],
                "Replaces `on_event`: sends each change to every sink for which `sink:changes` was called.")
        }
    }
}

extension HostFunction {
    var definitionOfRule: Definition {
        switch self {
        case .ruleValidate: Self.rule("validate", "Calls the function for each key that would change. It may reject.")
        case .ruleMutate: Self.rule("mutate", "The same before validation. It may also edit the value and add writes.")
        case .ruleObserve: Self.rule("observe", "Calls the function after each change, at least once in the cluster.")
        case .declare:
            Definition(
                "", "declare", .load, [.init("declaration", "table")],
                "What a plugin in one file may do, and its metrics and timers, with the keys of `plugin.toml`.")
        case .ruleRead: Definition("rule", "read", [.admitMutate, .admitValidate], [], "")
        case .ruleIsDecoded: Definition("rule", "is_decoded", [.admitMutate], [], native: true, "")
        default: Definition("rule", "edit", [.admitMutate], [], "")
        }
    }

    private static func rule(_ name: String, _ summary: String) -> Definition {
        let function = "fun(change: moonraft.change): boolean?, string?, moonraft.code?"
        return Definition(
            "rule", name, [.load, .initialize], [.init("prefix", "string"), .init("fn", function)], summary)
    }

    /// With it, a rule asks about the author of a change.
    var definitionOfMayWrite: Definition {
        Definition(
            ":id", "may_write", .tracking, [.init("key", "string")], returns: ["boolean"], needs: .kvRead,
            "Whether the caller's roles and the `authz` hooks would allow a put of this key.")
    }
}
