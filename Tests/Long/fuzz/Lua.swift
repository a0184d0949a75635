// The functions of the sandbox that are written in C, and the reader of `plugin check`.

@testable import MoonraftPluginRuntime

func luaHarnesses() throws -> [Harness] {
    let comparison = LuaComparison()
    let functions = SandboxProbe(
        #"""
        local shape = json.shape({ a = "array?", b = "object", ["b.c"] = "integer" }, true)
        local function check_lazy(lazy, built)
          if type(built) ~= "table" then return assert(lazy == built, "json.decode and json.get build different values") end
          for key, item in pairs(built) do check_lazy(lazy[key], item) end
        end
        local function probe(text, other)
          local value, problem = json.decode(text)
          if not problem then check_lazy(value, json.get(text, {})) end
          local ok, encoded = pcall(json.encode, value)
          if not problem and ok then assert(select(2, json.decode(encoded)) == nil, "json.encode wrote no JSON") end
          shape(text)
          for _, path in ipairs { other, { "a", 1 } } do
            local ok, field, malformed, limit = pcall(json.get, text, path)
            assert(not ok or malformed == problem, "json.get and json.decode disagree")
            local _, found = pcall(json.find, text, path)
            if ok and not limit then
              assert((found and #found) == (not problem and (field == nil and 0 or 1) or nil), "json.find and json.get disagree")
            end
            for _, change in ipairs { { 1 }, {} } do
              local ok, changed = pcall(json.set, text, path, change[1])
              if ok and changed and not problem then
                assert(select(2, json.decode(changed)) == nil, "json.set wrote no JSON")
              end
            end
          end
          for _, codec in ipairs { base64, hex } do
            pcall(codec.decode, text)
            assert(codec.decode(codec.encode(text)) == text, "a text changes when it is encoded and decoded")
          end
          pcall(glob.match, other, text)
          pcall(prefix.of, { other, "/a" }, text)
          return ""
        end
        """#)
    let yaml = SandboxProbe(
        #"""
        local function probe(text)
          yaml.decode_all(text)
          local document, problem = yaml.decode(text)
          if not problem then
            local ok, encoded = pcall(yaml.encode, document)
            if ok then assert(select(2, yaml.decode(encoded)) == nil, "yaml.encode wrote no YAML") end
          end
          return ""
        end
        """#)
    let protobuf = SandboxProbe(
        #"""
        local function probe(text)
          protobuf.decode(text)
          protobuf.get(text, { 1, 2 }, "message")
          protobuf.list(text, { 1, 2 }, "sint32")
          kubernetes.object(text)
          kubernetes.object("k8s\0" .. text)
          return ""
        end
        """#)
    let schema = SandboxProbe(
        #"""
        local function probe(schema, text)
          local check = json.schema(schema)
          if not check then return "" end
          local message = check(text)
          local value, problem = json.decode(text)
          if not problem then
            assert(json.schema(schema, { decoded = true })(value) == message, "a text and its value get different messages")
          end
          return ""
        end
        """#)
    let regex = SandboxProbe(
        #"""
        local function probe(pattern, text, replacement)
          local re = regex.compile(pattern)
          if re then
            for _, method in ipairs { re.test, re.match, re.find } do pcall(method, re, text) end
            pcall(re.gsub, re, text, replacement)
          end
          return ""
        end
        """#)
    let documents = ["a: &x [1, 2.5, ~]\nb: *x\nc: |\n  text\n", "- {a: !!str 1}\n---\n'b'"]
    let objects = [
        "\n\t\n\u{2}v1\u{12}\u{3}Pod\u{12}\u{E}\n\u{C}\n\u{2}db\u{5A}\u{6}\n\u{1}a\u{12}\u{1}b",
        #"{"apiVersion":"v1","kind":"Pod","metadata":{"name":"db","labels":{"a":"b"},"finalizers":["f"]}}"#,
    ]
    let schemas = [
        [
            ##"{"properties":{"a":{"$ref":"#/$defs/n"}},"$defs":{"n":{"multipleOf":0.5,"maximum":9}},"required":["a"]}"##,
            #"{"a":1.5}"#,
        ],
        [
            #"{"prefixItems":[{"enum":[1,"a"]}],"contains":{"const":{}},"uniqueItems":true,"unevaluatedItems":false}"#,
            "[1,{}]",
        ],
        [
            ##"{"$id":"a/b","$dynamicAnchor":"n","patternProperties":{"^a":{"$dynamicRef":"#n"}},"type":"object"}"##,
            #"{"a":{}}"#,
        ],
        [
            #"{"if":{"format":"date"},"then":{"minLength":2},"oneOf":[{"not":{}},true],"dependentRequired":{"a":[]}}"#,
            #""2026-01-31""#,
        ],
    ]
    let patterns = [
        ["key=a1 (b)", "(%w+)=(%a%d?)%s*%b()", "%2%1"], ["ab\0", "^[^%z-]-()%f[b].$", "%0%%"], ["aa", "(a)%1", "x"],
    ]
    let manifest = bytes("name = \"p\"\nversion = \"1.0.0\"\napi = \"1\"\nhooks = [\"authz\"]\n")
    let hook = """
        local unpack = unpack or table.unpack -- both
        local function helper(req, ...) for _, op in req:ops() do if op.kind == "put" then return #op.key end end end
        return { authz = function(req, id) repeat local a <const> = [[x]] until helper(req) req:require { key = "a" } end }
        """
    return [
        Harness("string and table functions", seeds: patterns.map { [1, 3] + joined($0.map(bytes)) }) { input in
            // Both limit the depth of a pattern and the length of a numeral, but to different numbers.
            try check((2...160).contains(input.count))
            let texts = parts(Array(input.dropFirst(2)), count: 3)
            let numbers = input.prefix(2).map { Int(Int8(bitPattern: $0)) }
            let differences = try accepted(comparison.differences(.init(texts: texts, numbers: numbers)))
            precondition(differences.isEmpty, "\(differences)")
        },
        Harness(
            "functions in C",
            seeds: [[#"{"a":[1.5e2,"\u00e9",null],"b":{"c":1}}"#, "b.c"], ["/a/b", "/[a-c]?**"]].map {
                joined($0.map(bytes))
            }
        ) { try accepted(functions.run(.init(texts: parts($0, count: 2)))) },
        Harness("YAML", seeds: documents.map(bytes)) { try accepted(yaml.run(.init(texts: [$0]))) },
        Harness("protobuf and Kubernetes objects", seeds: objects.map(bytes)) {
            try accepted(protobuf.run(.init(texts: [$0])))
        },
        Harness("JSON Schema", seeds: schemas.map { joined($0.map(bytes)) }) {
            try accepted(schema.run(.init(texts: parts($0, count: 2))))
        },
        Harness("regular expressions", seeds: [joined([#"(\w+)=(\d)?"#, "a=1 b=", "%2=%1"].map(bytes))]) {
            try accepted(regex.run(.init(texts: parts($0, count: 3))))
        },
        Harness("plugin check", seeds: [bytes(hook)] + bundled("init.lua").filter { $0.count < 4096 }) { input in
            let package = try PluginPackage(name: "p", files: [("plugin.toml", manifest), ("init.lua", input)])
            try PluginCheck.syntax(package, tests: false)
            _ = PluginLint.errors(package, try PluginManifest(package))
        },
    ]
}
