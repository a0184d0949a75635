import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime

/// `json.decode` builds only what a script reads. `json.get` builds everything, so it shows the right results.
@Suite struct LazyTableTests {
    private static let head = #"""
        local text = '{"a": 1, "b": {"c": "x\\n", "d": [{"e": 1.5, "f": null}, {"e": 2, "g": {"a": [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15]}}], "h": {}}, "invalid": "replace"}'
        local function sorted(t) local keys = {} for key in pairs(t) do keys[#keys + 1] = key end table.sort(keys) return keys end
        local function outcome(use, t)
          local results = { pcall(use, t) }
          return json.encode{ ok = results[1], first = results[2], second = results[3], after = t }
        end

        """#

    private func run(_ script: String, budget: String = "", sourceLocation: SourceLocation = #_sourceLocation) throws {
        try PluginFixture().check(
            Self.head + script, manifest: "[budget]\ninstructions = 20000000\n" + budget, sourceLocation: sourceLocation
        )
    }

    @Test func everyUseGivesWhatAnOrdinaryTableGives() throws {
        try run(
            #"""
            for _, use in ipairs{
              sorted, json.encode, yaml.encode, json.is_array, getmetatable, rawlen, table.unpack, table.concat, table.sort,
              function(t) return #t, t[1] end,
              function(t) return next(t) ~= nil, (pcall(next, t, "nothing")) end,
              function(t) return rawget(t, "a"), rawget(t, "c") end,
              function(t) t.a, t.c = nil, nil return t.a, t.c end,
              function(t) rawset(t, "a", nil) rawset(t, "c", nil) return t.a, t.c end,
              function(t) t[nil] = 1 end,
              function(t) t[0 / 0] = 1 end,
              function(t) for key in pairs({}), t do t[key] = 1 << 40 end return t.a, pairs(t) == pairs({}) end,
              function(t) return setmetatable(t, { __index = { z = 3 } }).z, t.a end,
              function(t) return setmetatable({}, { __index = t }).a, getmetatable(setmetatable({}, t)).c end,
              function(t) setmetatable({}, { __newindex = t }).z = 1 end,
              function(t) return json.is_array(json.array(t)) end,
              function(t) return json.encode("\255", t) end,
              function(t) return json.set("{}", "x", t), json.encode{ { t } } end,
              function(t) return ("a c z"):gsub("%a", t) end,
              function(t) return json.schema{ required = { "a" }, maxProperties = 2 }(t) end,
              function(t) return json.shape{ a = "string" }(t) end,
            } do
              eq(outcome(use, json.decode(text)), outcome(use, json.get(text, {})))
              eq(outcome(use, json.decode(text).b), outcome(use, json.get(text, "b")))
              eq(outcome(use, json.decode(text).b.d[2].g), outcome(use, json.get(text, { "b", "d", 2, "g" })))
            end
            """#)
    }

    @Test func randomReadsAndEditsLeaveTheSameValue() throws {
        try run(
            #"""
            local names = { "a", "b", "c", "d", "e", "f", "g", "h", 1, 2 }
            local function play(root, seed)
              math.randomseed(seed)
              local held, seen = { root }, {}
              for step = 1, 40 do
                local t, name, action = held[math.random(#held)], names[math.random(#names)], math.random(12)
                if action == 1 and type(name) == "string" and not json.is_array(t) then
                  t[name] = step % 2 == 0 and step or nil
                elseif action == 2 then
                  seen[#seen + 1] = sorted(t)
                elseif type(t[name]) == "table" then
                  assert(rawequal(t[name], t[name]))
                  held[#held + 1] = t[name]
                else
                  seen[#seen + 1] = t[name]
                end
              end
              return json.encode{ seen, held }
            end
            for seed = 1, 300 do eq(play(json.decode(text), seed), play(json.get(text, {}), seed)) end
            """#, budget: "time = \"1s\"")
    }

    @Test func aTableOutlivesTheTreeOfItsThread() throws {
        try run(
            #"""
            local kept = json.decode(text).b
            for i = 1, 5 do json.decode(text:gsub("x", tostring(i)), nil) end
            eq(kept.c, "x\n") eq(kept.d[1].e, 1.5)
            """#)
    }

    @Test func whatIsNotReadIsNotBuilt() throws {
        try run(
            #"""
            local large = '{"name": "n", "items": [' .. ('{"a": 1, "b": [2]},'):rep(999) .. '{}]}'
            local function growth(decode)
              local before = collectgarbage("count")
              local document = decode(large, {})
              eq(document.name, "n")
              return collectgarbage("count") - before
            end
            assert(growth(json.decode) < growth(json.get) * 0.7)
            """#)
    }

    @Test func aLoopOverOneLongFieldCopiesItOnlyAFewTimes() throws {
        try run(
            #"""
            local document = json.decode('{"a": [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15], "long": "' .. ("x"):rep(500000) .. '"}')
            for _ = 1, 10 do eq(#document.long, 500000) end
            local before = collectgarbage("count")
            for _ = 1, 10 do assert(#document.long == 500000 and collectgarbage("count") - before < 100) end
            """#)
    }

    @Test func keptFieldsDoNotKeepManyDocuments() throws {
        try run(
            #"""
            local large, kept = '{"small": {"a": 1, "b": 2, "c": [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12]}, "rest": "' .. ("x"):rep(50000) .. '"}', {}
            for i = 1, 200 do kept[i] = json.decode(large).small end
            eq(kept[1].a + kept[200].b, 3)
            """#, budget: "memory = \"4MiB\"\ntime = \"1s\"")
    }
}
