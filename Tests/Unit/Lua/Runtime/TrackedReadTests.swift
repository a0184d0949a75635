// Property: whatever happens between a script and its entry, the entry is either refused, or does what the script would do
// at that moment.
//
// Method: a random script runs on top of the pending writes of earlier ones. Entries are applied late, lost, or overtaken by
// other writes. Before each one is applied, its script runs again on the applied state alone.

import MoonraftStateMachine
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime

@Suite struct TrackedReadTests {
    /// Makes five random reads and writes, and returns all that it has seen.
    private static let script = """
        return { procedures = { run = function(seed)
          math.randomseed(seed)
          local seen = json.array{}
          local function key() return "k" .. math.random(6) end
          for _ = 1, 5 do
            local choice = math.random(16)
            if choice <= 4 then
              local pair = kv.get(key())
              seen[#seen + 1] = pair and (choice == 1 and seed % 4 == 0 and pair.version or pair.value) or "none"
            elseif choice <= 7 then
              for _, pair in ipairs((kv.range{ key = key(), range_end = "l", limit = math.random(3) })) do
                seen[#seen + 1] = pair.key .. "=" .. pair.value
              end
            elseif choice == 8 and seed % 3 == 0 then
              seen[#seen + 1] = kv.count{ prefix = "k", limit = 3 }
            elseif choice == 9 and seed % 3 == 0 then
              kv.delete{ key = key(), range_end = key() }
            elseif choice <= 11 then
              kv.delete(key())
            else
              kv.put(key(), hash.crc32(table.concat(seen)) % 3)
            end
          end
          kv.put("last", seed)
          return seen
        end } }
        """

    private struct Entry {
        let seed: Int
        let result: [UInt8]?
        let writeSet: PluginWriteSet
        let ticket: PendingWrites.Ticket?
    }

    private let fixture: PluginFixture
    private let store = FakeStore()
    private let chain: HookChain

    init() throws {
        fixture = try PluginFixture()
        try fixture.package(
            "p", manifest: "capabilities = [\"kv.read\"]\nwrites = [\"\"]\n[procedures.run]\n", lua: Self.script)
        chain = HookChain(try fixture.load("[[plugin]]\nname = \"p\"\n"), storeView: store)
    }

    /// Nil if the script needs the applied state.
    private func evaluate(_ seed: Int, over pending: PendingWrites?) throws -> Entry? {
        let call = ScriptCall(procedure: "p/run", arguments: Array("\(seed)".utf8))
        var request = call.request
        chain.beginRequest()
        chain.state.pending = pending
        let (decision, result) = chain.run(call, &request, alice)
        if decision == .wait(for: .appliedState) { return nil }
        try #require(decision.isAllowed, "\(decision) \(fixture.log.all)")
        let writeSet = request.writeSet(reads: chain.state.reads, preconditions: nil) { _, _ in
            fatalError("no lifetime")
        }
        return Entry(
            seed: seed, result: result, writeSet: try #require(writeSet),
            ticket: chain.state.reads.flatMap { pending?.add(request.ops, after: $0) })
    }

    private func apply(_ entry: Entry) -> ApplyError? {
        store.machine.store.beginBatch()
        defer { store.machine.store.endBatch() }
        return store.apply(Command.adding(entry.writeSet.encoded, to: Command.encode(kind: .txn, body: []))).error
    }

    @Test func anAppliedEntryDoesWhatItsScriptWouldDoNow() throws {
        let pending = PendingWrites()
        var random: UInt64 = 1
        func chance(_ percent: UInt64) -> Bool {
            random = random &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
            return (random >> 33) % 100 < percent
        }
        var queue = [Entry]()
        var pipelined = 0
        var conflicts = 0
        for seed in 1...3000 {
            if let entry = try evaluate(seed, over: pending) { queue.append(entry) }
            if chance(5) { store.put(Array("k\(seed % 6 + 1)".utf8), Array("\(seed % 3)".utf8)) }
            if chance(3) { store.delete(Array("k\(seed % 6 + 1)".utf8)) }
            while !queue.isEmpty, chance(55) {
                let entry = queue.removeFirst()
                let now = try #require(try evaluate(entry.seed, over: nil))
                let error = chance(4) ? ApplyError.noSpace : apply(entry)
                if let ticket = entry.ticket { pending.remove(ticket, isApplied: error == nil) }
                if error == .conflict { conflicts += 1 }
                guard error == nil else { continue }
                try #require(
                    entry.result == now.result && entry.writeSet.writes == now.writeSet.writes, "\(entry.seed)")
                if entry.writeSet.reads != now.writeSet.reads { pipelined += 1 }
            }
        }
        #expect(pipelined > 200 && conflicts > 200)
    }

    @Test func undisturbedScriptsOfOneLoopHaveNoConflict() throws {
        let pending = PendingWrites()
        // Only a script that has read something makes its writes visible.
        let entries = try (1...200).compactMap { try evaluate($0, over: pending) }.filter { $0.ticket != nil }
        #expect(entries.count > 20 && entries.allSatisfy { apply($0) == nil })
    }
}
