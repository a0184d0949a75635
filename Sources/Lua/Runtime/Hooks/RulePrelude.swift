/// The global `rule`. It wraps each rule in a function that builds the `change`, whose parts are fetched when they are used.
enum RulePrelude {
    static let source = """
        local host = rule
        local read, edit, is_decoded = host.read, host.edit, host.is_decoded
        -- The change that the running rule has, and its two sides. The rules of a plugin share them.
        local change, changed_key, old, new
        -- The parts of the sides that have been used.
        local old_value, old_json, new_value, new_json
        -- The document that an assigned value has replaced, and the text that it stood for.
        local replaced_json, replaced_value
        -- Whether the running rule may edit `new`, and whether it has assigned a value.
        local may_edit, is_assigned

        local function outdated() error("a change is only valid during the call that received it", 3) end
        local function unknown(owner, name) error(("%s has no field '%s'"):format(owner, tostring(name)), 3) end
        local function parsed(value) return value and (json.decode(value)) end

        local function is_json_edited() return new_json ~= nil and not is_decoded(new.value or "", new_json) end

        local function side()
          return {
            __unencodable = "a side of a change is read on demand; encode its value or its json",
            __pairs = function(self) return next, { value = self.value, lease = self.lease } end,
          }
        end

        local Old = side()
        function Old:__index(name)
          if self ~= old then outdated() end
          if name == "lease" then return read(false, \(RuleFunctions.Part.lease.rawValue)) end
          old_value = old_value or read(false, \(RuleFunctions.Part.value.rawValue))
          if name == "value" then return old_value end
          if name ~= "json" then unknown("change.old", name) end
          if old_json == nil then old_json = parsed(old_value) end
          return old_json
        end
        function Old:__newindex() error("a rule cannot change change.old", 2) end

        local New = side()
        function New:__index(name)
          if self ~= new then outdated() end
          if name == "lease" then return read(true, \(RuleFunctions.Part.lease.rawValue)) end
          new_value = new_value or read(true, \(RuleFunctions.Part.value.rawValue))
          if name == "value" then return new_value end
          if name ~= "json" then unknown("change.new", name) end
          if new_json == nil then new_json = parsed(new_value) end
          return new_json
        end
        function New:__newindex(name, part)
          if self ~= new then outdated() end
          if name == "lease" then error("a rule cannot change a lease", 2) end
          if name ~= "value" and name ~= "json" then unknown("change.new", name) end
          if not may_edit then error("only rule.mutate may edit a value", 2) end
          if part == nil then error("a rule cannot turn a put into a delete", 2) end
          if name == "json" then
            new_json = part
          elseif type(part) ~= "string" then
            error("change.new.value must be a string", 2)
          elseif is_json_edited() and not is_decoded(part, new_json) then
            error("edit either value or json", 2)
          else
            if new_json ~= nil then replaced_json, replaced_value = new_json, is_json_edited() and part or new.value or "" end
            new_value, new_json, is_assigned = part, nil, true
          end
        end

        local Change = {}
        function Change:__index(name)
          if name == "new" then return nil end
          if name ~= "old" and name ~= "cause" then unknown("change", name) end
          if self ~= change then outdated() end
          if name == "cause" then return read(false, \(RuleFunctions.Part.cause.rawValue)) end
          if old == nil then old = read(false, \(RuleFunctions.Part.existence.rawValue)) and setmetatable({}, Old) end
          return old or nil
        end
        function Change:__newindex(name) error("a rule cannot set change." .. tostring(name), 2) end

        -- Hands an edited value to the host, and passes on what the rule has returned.
        local function finish(...)
          if change.new ~= new then error("a rule cannot replace change.new", 0) end
          if not may_edit then return ... end
          if change.key ~= changed_key then error("a rule cannot set change.key", 0) end
          if replaced_json ~= nil and replaced_json ~= new_json then
            local is_kept = is_decoded(replaced_value, replaced_json) or is_decoded(new_value, replaced_json)
            if not is_kept then error("edit either value or json", 0) end
          end
          replaced_json = nil
          if is_json_edited() then
            local is_json, text = pcall(json.encode, new_json)
            if not is_json then error("the rule has made change.new.json invalid: " .. text, 0) end
            edit(text)
          elseif is_assigned then
            edit(new_value)
          end
          return ...
        end

        local function in_request(fn, edits)
          return function(key, is_put, author)
            if key then
              changed_key, old, old_value, old_json, new_value, new_json, replaced_json, is_assigned = key
              new = is_put and setmetatable({}, New) or nil
              change = setmetatable({ key = key, new = new, author = author }, Change)
            end
            may_edit = edits
            return finish(fn(change))
          end
        end

        -- After the commit a change is a plain table, which a rule can encode and send.
        local Committed = {}
        function Committed:__index(name) if name == "json" then return parsed(self.value) end end

        local function after_commit(fn)
          return function(committed)
            if committed.old then setmetatable(committed.old, Committed) end
            if committed.new then setmetatable(committed.new, Committed) end
            return fn(committed)
          end
        end

        local rule = {}
        for name, wrap in pairs { validate = in_request, mutate = in_request, observe = after_commit } do
          rule[name] = function(prefix, fn)
            if type(prefix) ~= "string" or type(fn) ~= "function" then
              error("rule." .. name .. " takes a prefix and a function", 2)
            end
            local ok, problem = pcall(host[name], prefix, { wrap(fn, name == "mutate") })
            if not ok then error(problem, 2) end
          end
        end
        return rule
        """
}
