// The functions of the sandbox that are written in C, and the reader of `plugin check`.

@testable import MoonraftPluginRuntime

func luaHarnesses() throws -> [Harness] {
    let comparison = LuaComparison()
    let functions = SandboxProbe(
        #"""
        local shape = json.shape({ a = "array?", b = "object", ["b.c"] = "integer" }, true)
        local function probe(text, other)
          local value, problem = json.decode(text)
          local ok, encoded = pcall(json.encode, value)
          if not problem and ok then assert(select(2, json.decode(encoded)) == nil, "json.encode wrote no JSON") end
          shape(text)
          for _, path in ipairs { other, { "a", 1 } } do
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
          local document, problem = yaml.decode(text)
          if not problem then
            local ok, encoded = pcall(yaml.encode, document)
            if ok then assert(select(2, yaml.decode(encoded)) == nil, "yaml.encode wrote no YAML") end
          end
          protobuf.decode(text)
          protobuf.get(text, { 1, 2 }, "message")
          protobuf.list(text, { 1, 2 }, "sint32")
          kubernetes.object(text)
          kubernetes.object("k8s\0" .. text)
          pcall(glob.match, other, text)
          pcall(prefix.of, { other, "/a" }, text)
          return ""
        end
        """#)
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
        Harness("plugin check", seeds: [bytes(hook)] + bundled("init.lua").filter { $0.count < 4096 }) { input in
            let package = try PluginPackage(name: "p", files: [("plugin.toml", manifest), ("init.lua", input)])
            try PluginCheck.syntax(package, tests: false)
            _ = PluginLint.errors(package, try PluginManifest(package))
        },
    ]
}
