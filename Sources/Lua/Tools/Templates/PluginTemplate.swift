import FoundationEssentials
import Glibc
import MoonraftPluginRuntime
import MoonraftPluginSinks

/// A starting point for `plugin new`.
///
/// To add one, add a case and its ``Parts``. PluginTemplateTests checks and tests every case.
package enum PluginTemplate: String, CaseIterable, Sendable {
    case validate, mutate, procedure

    /// What differs between templates.
    struct Parts {
        /// One sentence for the manifest and the README.
        let summary: String
        /// The rest of `plugin.toml`, after name, version, api and summary.
        let manifest: String
        let code: String
        let tests: String
        /// A line of `[plugin.config]` for the example in the README.
        let configuration: String
    }

    /// Writes a new package, and the hidden files for editors. Its name is the last part of `path`, and missing parent directories are created.
    ///
    /// - Returns: the package.
    /// - Throws: if the name is invalid, something exists at `path`, or a file cannot be written.
    package func create(at path: String, extensions: PluginExtensions = .init()) throws(PluginError) -> PluginPackage {
        let name = path.split(separator: "/").last.map(String.init) ?? ""
        let package = try PluginPackage(name: name, files: files(name).map { ($0.path, Array("\($0.text)\n".utf8)) })
        let manager = FileManager.default
        let directory = URL(fileURLWithPath: path)
        // If this fails, `mkdir` reports why.
        try? manager.createDirectory(at: directory.deletingLastPathComponent(), withIntermediateDirectories: true)
        guard mkdir(path, 0o777) == 0 else {
            let reason = errno == EEXIST ? "it exists already; nothing was changed" : FileReading.reason(errno)
            throw PluginError(file: path, message: reason)
        }
        do {
            for file in files(name) + EditorFiles.all(extensions) {
                let target = directory.appending(path: file.path)
                try manager.createDirectory(at: target.deletingLastPathComponent(), withIntermediateDirectories: true)
                try Data("\(file.text)\n".utf8).write(to: target)
            }
        } catch {
            try? manager.removeItem(at: directory)
            throw PluginError(file: path, message: "\(error)")
        }
        return package
    }

    private func files(_ name: String) -> [(path: String, text: String)] {
        let parts = parts
        let manifest = """
            name = "\(name)"
            version = "0.1.0"
            api = "1"
            summary = "\(parts.summary)"
            \(parts.manifest)
            """
        let readme = """
            # \(name)

            \(parts.summary)

            `plugin.toml` describes the configuration. This binding loads the plugin:

            ```toml
            [[plugin]]
            name = "\(name)"

            [plugin.config]
            \(parts.configuration)
            ```

            Run these commands in this directory:

            ```sh
            moonctl plugin test .             # runs tests/*_test.lua
            moonctl plugin check .            # finds errors without running the code
            moonctl plugin push . -m REASON   # stores the plugin in the cluster
            moonctl plugin activate           # switches all members to it
            ```

            For completion, open this directory in an editor with the Lua language server. After an upgrade of Moonraft, run
            `moonctl plugin types > \(EditorFiles.types)`.
            """
        return [
            ("plugin.toml", manifest), ("init.lua", parts.code), ("tests/\(name)_test.lua", parts.tests),
            ("README.md", readme),
        ]
    }
}

// The texts of the templates. Each matches only /example/, so a new plugin that is pushed unchanged does no harm.

extension PluginTemplate {
    var parts: Parts {
        switch self {
        case .validate: Self.validateParts
        case .mutate: Self.mutateParts
        case .procedure: Self.procedureParts
        }
    }

    private static let validateParts = Parts(
        summary: "Rejects values that are too large.",
        manifest: """
            hooks = ["init", "admit_validate"]   # exactly the functions that init.lua returns
            capabilities = []                    # for example "kv.read", to read keys

            [match]
            prefixes = ["/example/"]             # only requests that touch these keys run the hooks

            [config.max_value_bytes]
            type = "integer"
            default = 1024
            min = 1
            """,
        code: """
            ---@type moonraft.hooks
            local M = {}
            local limit

            function M.init(conf)
              limit = conf.max_value_bytes
            end

            -- Return nothing to allow the request, or false and a message to reject it.
            function M.admit_validate(req)
              -- A transaction can also have operations on other keys.
              for _, op in req:ops() do
                if op.kind == "put" and op:within("/example/") and #op.value > limit then
                  return false, "the value is larger than " .. limit .. " bytes"
                end
              end
            end

            return M
            """,
        tests: """
            test("allows a value that fits", function(t)
              local p = t.plugin{ config = { max_value_bytes = 4 } }
              t.allowed(p:admit_validate{ rpc = "put", key = "/example/a", value = "1234" })
            end)

            test("rejects a value that is too large", function(t)
              local p = t.plugin{ config = { max_value_bytes = 4 } }
              local decision = p:admit_validate{ rpc = "put", key = "/example/a", value = "12345" }
              t.denied(decision, "invalid_argument", "larger than 4 bytes")
            end)
            """,
        configuration: "max_value_bytes = 4096")

    private static let mutateParts = Parts(
        summary: "Replaces empty values with a default.",
        manifest: """
            hooks = ["init", "admit_mutate"]   # exactly the functions that init.lua returns
            capabilities = []                  # for example "kv.read", to read keys

            [match]
            prefixes = ["/example/"]           # only requests that touch these keys run the hooks

            [config.default_value]
            type = "string"
            default = "{}"
            """,
        code: """
            ---@type moonraft.hooks
            local M = {}
            local default

            function M.init(conf)
              default = conf.default_value
            end

            -- The log holds the changed request, so all members apply the same write.
            function M.admit_mutate(req)
              -- A transaction can also have operations on other keys.
              for _, op in req:ops() do
                if op.kind == "put" and op:within("/example/") and op.value == "" and not op.ignore_value then
                  op:set_value(default)
                end
              end
            end

            return M
            """,
        tests: """
            test("replaces an empty value", function(t)
              local p = t.plugin{ config = { default_value = "none" } }
              t.equal(p:admit_mutate{ rpc = "put", key = "/example/a", value = "" }.request.value, "none")
            end)

            test("keeps other values", function(t)
              t.falsy(t.plugin{}:admit_mutate{ rpc = "put", key = "/example/a", value = "1" }.changed)
            end)
            """,
        configuration: "default_value = \"[]\"")

    private static let procedureParts = Parts(
        summary: "Counts atomically.",
        manifest: """
            hooks = ["init"]
            capabilities = ["kv.read"]
            writes = ["/example/"]             # the prefixes that it may write

            [procedures.add]
            help = "Adds 1 to the counter `name`, and returns the sum."

            [config.limit]
            type = "integer"
            default = 1000
            """,
        code: """
            ---@type moonraft.hooks
            local M = { procedures = {} }
            local limit

            function M.init(conf)
              limit = conf.limit
            end

            -- If another write changes the key before this one commits, the member runs the function again.
            function M.procedures.add(args)
              if type(args.name) ~= "string" then return nil, "name must be a string" end
              local key = "/example/" .. args.name
              local old = kv.get(key)
              local sum = (old and tonumber(old.value) or 0) + 1
              if sum > limit then return nil, "the counter is at its limit", "resource_exhausted" end
              kv.put(key, sum)
              return sum
            end

            return M
            """,
        tests: """
            test("counts up to the limit", function(t)
              local p = t.plugin{ config = { limit = 2 }, kv = { ["/example/a"] = "1" } }
              t.equal(p:call("add", { name = "a" }).result, 2)
              t.denied(p:call("add", { name = "a" }), "resource_exhausted")
              t.equal(p:kv_get("/example/a"), "2")
            end)
            """,
        configuration: "limit = 50")
}

/// The files from which the Lua language server learns what the sandbox has. They are hidden, so they are no part of the package.
enum EditorFiles {
    private static let directory = ".types"
    static let types = "\(directory)/moonraft.lua"

    static func all(_ extensions: PluginExtensions) -> [(path: String, text: String)] {
        [
            (".luarc.json", configuration), ("\(directory)/sandbox.lua", sandbox),
            (types, String(LuaTypes.generate(extensions).dropLast())),
        ]
    }

    private static let configuration = """
        {
          "runtime.version": "Lua 5.4",
          "runtime.builtin": { "coroutine": "disable", "debug": "disable", "io": "disable", "os": "disable", "package": "disable" },
          "workspace.library": ["\(directory)"],
          "workspace.checkThirdParty": false
        }
        """

    private static let sandbox = """
        ---@meta
        -- What plugins have of the libraries that .luarc.json disables.

        ---@type {clock: (fun(): number), date: (fun(format: string?, time: integer?): any), time: (fun(date: table?): integer)}
        os = {}

        ---@param module string
        ---@return any
        function require(module) end
        """
}
