/// A plugin that writes a Lua expression about each record `r`, and has these other hooks.
func auditingPlugin(
    _ fields: String, hooks: [String] = [], _ others: String = "", stage: String? = "completed"
) -> (hooks: [String], lua: String) {
    let lua = """
        local out
        return {
          init = function() out = sink.open{ path = "audit", sync = "never" } end,
          audit = function(r)
            if r.key == "unwritable " .. r.stage then return false, "disk full" end
            if \(stage.map { "r.stage ~= '\($0)'" } ?? "false") then return end
            local words = table.pack(\(fields))
            for i = 1, words.n do words[i] = tostring(words[i]) end
            return out:write(table.concat(words, " "))
          end,
          \(others)
        }
        """
    return (["init", "audit"] + hooks, lua)
}
