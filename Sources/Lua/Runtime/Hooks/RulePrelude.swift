/// The global `rule`. It wraps each rule in a function that builds the `change`, whose parts are fetched when they are used.
enum RulePrelude {
    static let source = """
        local host = rule
        local read, edit = host.read, host.edit
        -- The change that the running rule has, and its two sides. The rules of a plugin share them.
        local change, old, new
        -- What `new` was before the rule could assign to it.
        local given_value, given_lease, parsed_value

        local function outdated() error("a change is only valid during the call that received it", 3) end
        local function unknown(owner, name) error(("%s has no field '%s'"):format(owner, tostring(name)), 3) end
        local function parsed(value) return value and (json.decode(value)) end

        local Side = {}
        function Side:__index(name)
          local is_new = self == new
          if not is_new and self ~= old then outdated() end
          local found
          if name == "value" then
            found = read(is_new, \(RuleFunctions.Part.value.rawValue))
            if is_new then given_value = found end
          elseif name == "lease" then
            found = read(is_new, \(RuleFunctions.Part.lease.rawValue))
            if is_new then given_lease = found end
          elseif name == "json" then
            found = parsed(self.value)
            if is_new then parsed_value = self.value end
          else
            unknown(is_new and "change.new" or "change.old", name)
          end
          rawset(self, name, found)
          return found
        end

        local Change = {}
        function Change:__index(name)
          if name == "new" then return nil end
          if name ~= "old" and name ~= "cause" then unknown("change", name) end
          if self ~= change then outdated() end
          if name == "cause" then return read(false, \(RuleFunctions.Part.cause.rawValue)) end
          if old == nil then old = read(false, \(RuleFunctions.Part.existence.rawValue)) and setmetatable({}, Side) end
          return old or nil
        end

        local function same(a, b)
          if type(a) ~= "table" or type(b) ~= "table" then return a == b end
          for key, item in next, a do if item ~= b[key] and not same(item, b[key]) then return false end end
          for key in next, b do if a[key] == nil then return false end end
          return true
        end

        -- Whether parsing has rounded a number, which encoding would then change.
        local function is_rounded(document)
          if type(document) ~= "table" then return math.type(document) == "float" and math.abs(document) >= 2 ^ 63 end
          for _, item in next, document do if is_rounded(item) then return true end end
          return false
        end

        -- The text of `new.json`, if the rule has edited that.
        local function edited_json(document)
          local before = parsed(parsed_value or new.value)
          if same(document, before) then return nil end
          if is_rounded(before) then error("the value has a number beyond 64 bits; edit it with json.set", 0) end
          return json.encode(document)
        end

        -- Hands an edited value to the host, and passes on what the rule has returned.
        local function finish(may_edit, ...)
          if rawget(change, "new") ~= new then error("a rule cannot replace change.new", 0) end
          if not new then return ... end
          if rawget(new, "lease") ~= given_lease then error("a rule cannot change a lease", 0) end
          local document = rawget(new, "json")
          local text = may_edit and document ~= nil and edited_json(document)
          if rawget(new, "value") ~= given_value then
            if not may_edit then error("only rule.mutate may edit a value", 0) end
            if text and parsed_value ~= rawget(new, "value") then error("edit either value or json", 0) end
            edit(text or rawget(new, "value"))
          elseif text then
            edit(text)
          end
          return ...
        end

        local function in_request(fn, may_edit)
          return function(key, is_put, author)
            if key then
              old, given_value, given_lease, parsed_value = nil, nil, nil, nil
              new = is_put and setmetatable({}, Side) or nil
              change = setmetatable({ key = key, new = new, author = author }, Change)
            end
            return finish(may_edit, fn(change))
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
