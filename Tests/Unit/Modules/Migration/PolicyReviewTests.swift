import Foundation
import MoonraftMVCC
import MoonraftStateMachine
import Testing

@testable import MoonraftMigration
@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftTestBasics

/// A store that stands for a copy of etcd, and policies that read its history.
private final class Copy {
    let fixture: PluginFixture
    let store = FakeStore()
    private var set: PluginSet?
    private var review: Review?

    init() throws { fixture = try PluginFixture() }

    /// Binds a bundled plugin in audit mode.
    func bind(_ name: String, _ configuration: String) throws {
        let path = Repository.path("plugins/\(name)")
        let binding = "[[plugin]]\nname = '\(name)'\npath = '\(path)'\nmode = 'audit'\n"
        start(try fixture.load(binding + "[plugin.config]\n" + configuration))
    }

    /// Binds a hook `admit_validate`.
    func bind(lua: String, binding: String = "") throws {
        let capabilities = "'kv.read', 'store'"
        start(try fixture.loop(hook: "admit_validate", body: lua, binding: binding, capabilities: capabilities).set)
    }

    /// Continues the findings so far, as a member does after a restart.
    func start(_ new: PluginSet? = nil) {
        set = new ?? set
        review = set.map { Review($0, store.machine.store, reader: store.reader, continuing: review?.findings, now: 0) }
    }

    func put(_ key: String, _ value: String = "v", lease: Int64 = 0) {
        store.put(Array(key.utf8), Array(value.utf8), lease: lease)
    }

    func delete(_ key: String, to end: String = "") {
        let op = PluginOp(kind: .deleteRange, key: Array(key.utf8), rangeEnd: Array(end.utf8))
        _ = store.apply(PluginRequest(rpc: .deleteRange, ops: [op]), nil)
    }

    func judge() -> Findings {
        while review?.step(through: store.revision) == true {}
        return review?.findings ?? Findings()
    }

    /// Each finding as its kind or its unknown, its count, and its examples.
    var lines: [String] {
        judge().policies.flatMap(\.findings).map { finding in
            let kind = finding.kind == .notJudged ? "\(finding.unknown)?" : "\(finding.kind)"
            let keys = finding.examples.map { String(decoding: $0.key, as: UTF8.self) }
            return ((finding.isAboutStoredKeys ? ["stored"] : []) + [kind, "\(finding.count)"] + keys).joined(
                separator: " ")
        }
    }
}

struct PolicyReviewTests {
    private let copy: Copy

    init() throws { copy = try Copy() }

    @Test func storedKeysAndLaterRevisionsAreCountedApart() throws {
        copy.put("/a/old", "text")
        copy.put("/a/fine", "{}")
        copy.put("/b/free", "text")
        try copy.bind("key-validation", "rules = [{ prefix = '/a/', json = true }]")
        for number in 1...7 { copy.put("/a/\(number)", "text") }
        copy.put("/a/old", "{}")
        #expect(copy.lines == ["stored rejected 1 /a/old", "rejected 7 /a/1 /a/2 /a/3 /a/4 /a/5"])
    }

    @Test func theExampleIsTheKeyOfATransactionThatIsToBlame() throws {
        try copy.bind(
            lua: "for _, op in a:ops() do if op.kind == 'put' and op.value == '' then return false, 'empty' end end")
        let ops = [("a", "v"), ("b", ""), ("c", "v")].flatMap { put($0.0, $0.1).ops }
        _ = copy.store.apply(PluginRequest(rpc: .txn, ops: ops), nil)
        #expect(copy.lines == ["rejected 1 b"])
    }

    @Test func aPreconditionMeetsTheStoreAsItWasBeforeTheRevision() throws {
        copy.put("/a/stored")
        try copy.bind("key-validation", "rules = [{ prefix = '/a/', write_once = 'on' }]")
        for key in ["/a/once", "/a/twice", "/a/twice", "/a/again"] { copy.put(key) }
        copy.delete("/a/again")
        copy.put("/a/again")
        #expect(copy.lines == ["rejected 1 /a/twice"])
    }

    @Test(arguments: ["keys = 2", "bytes = '10B'"])
    func aQuotaCountsWhatItsPrefixHadAtTheTime(limit: String) throws {
        copy.put("/a/1")
        try copy.bind("quota", "rules = [{ prefix = '/a/', \(limit) }]")
        for key in ["/a/2", "/a/3", "/a/3"] { copy.put(key) }
        copy.delete("/a/2", to: "/a/4")
        for key in ["/a/4", "/a/5"] { copy.put(key) }
        #expect(copy.lines == ["rejected 2 /a/3 /a/5"])
    }

    @Test func aUniqueIndexIsKeptInMemoryAndBuiltAgainAfterARestart() throws {
        for (key, name) in [("/u/1", "ann"), ("/u/2", "bob"), ("/u/3", "ann")] {
            copy.put(key, #"{"name":"\#(name)"}"#)
        }
        try copy.bind("index", "kind = 'unique'\nsource = '/u/'\nprefix = '/by-name/'\nby = 'name'")
        copy.put("/u/2", #"{"name":"bob","age":3}"#)
        #expect(copy.lines == ["stored rejected 1 /u/3"])
        copy.start()
        copy.put("/u/4", #"{"name":"bob"}"#)
        copy.delete("/u/4")
        copy.put("/u/2", "malformed")
        copy.put("/u/5", #"{"name":"bob"}"#)
        #expect(copy.lines == ["stored rejected 1 /u/3", "rejected 1 /u/4", "rejected 1 /u/2"])
    }

    @Test(arguments: [
        ("return b.user == 'root'", "user?"), ("b:has_role('x')", "user?"), ("time.now()", "time?"),
        ("return limit.take('k', 1)", "counters?"), ("lease.get(7)", "lease?"), ("return not a.lease_keys", "lease?"),
        ("return a.rpc == 'txn'", "form?"), ("error('oh')", "failed"), ("return false", "rejected"),
        (
            "for _, op in a:ops() do if op.kind == 'compare' and op.key == '/lock' then return end end return false",
            "form?"
        ),
    ])
    func aVerdictThatDependsOnTheRequestIsLeftOpen(lua: String, kind: String) throws {
        try copy.bind(lua: lua)
        copy.put("k", lease: 7)
        #expect(copy.lines == ["\(kind) 1 k"])
    }

    @Test func aBindingForSomeUsersIsLeftOpenWithinItsPrefixes() throws {
        try copy.bind(lua: "return true", binding: "match = { users = ['ann'], prefixes = ['/a/'] }")
        copy.put("/a/1")
        copy.put("/b/1")
        #expect(copy.lines == ["user? 1 /a/1"])
    }

    @Test func aCachedDecisionDoesNotHideThatTheHookAsksForTheUser() throws {
        try copy.bind("key-validation", "exempt_roles = ['ops']\nrules = [{ prefix = '/a/', max_value_bytes = '9B' }]")
        for _ in 1...3 { copy.put("/a/1") }
        #expect(copy.lines == ["user? 3 /a/1"])
    }

    @Test func aDeleteIsRejectedOnlyIfEveryRequestThatExplainsItIs() throws {
        for key in ["/a/1", "/a/2", "/a/3", "/a/4", "/b/x/1", "/b/y/1", "/b/y/2"] { copy.put(key) }
        copy.put("/c/leased", lease: 7)
        copy.put("/c/plain")
        try copy.bind(
            "key-validation",
            """
            rules = [{ prefix = '/a/', max_delete_keys = 2 }, { prefix = '/b/', delete_depth = 2 }, \
            { prefix = '/c/', protected = 'delete' }]
            """)
        let stored = copy.lines.count
        copy.delete("/a/1")
        copy.delete("/a/", to: "/a0")
        copy.delete("/b/y/", to: "/b/y0")
        copy.delete("/b/", to: "/b0")
        copy.delete("/c/leased")
        copy.delete("/c/plain")
        #expect(
            Array(copy.lines.dropFirst(stored)) == [
                "rejected 1 /a/2", "form? 1 /b/x/1", "form? 1 /c/leased", "rejected 1 /c/plain",
            ])
    }

    @Test func eachPluginIsAskedAndSeesWhatEarlierOnesWouldHaveChanged() throws {
        let hooks = [
            ("stamp", "admit_mutate", "r:op(1):set_value('stamped')"), ("first", "admit_validate", "return false"),
            ("second", "admit_validate", "return false"),
            ("check", "admit_validate", "return r:op(1).value == 'stamped'"),
        ]
        var bindings = ""
        for (order, (name, hook, lua)) in hooks.enumerated() {
            try copy.fixture.package(
                name, manifest: "hooks = ['\(hook)']", lua: "return { \(hook) = function(r) \(lua) end }")
            bindings +=
                "[[plugin]]\nname = '\(name)'\norder = \(order + 1)\nmode = '\(order == 1 ? "enforce" : "audit")'\n"
        }
        copy.start(try copy.fixture.load(bindings))
        copy.put("k")
        #expect(copy.judge().policies.filter { !$0.findings.isEmpty }.map(\.id) == ["first", "second"])
    }

    @Test func compactedRevisionsAreCountedAsMissed() throws {
        try copy.bind(lua: "return false")
        for key in ["a", "b", "c"] { copy.put(key) }
        _ = copy.lines
        for key in ["d", "e", "f"] { copy.put(key) }
        let store = copy.store.machine.store
        store.beginBatch()
        try store.compact(to: copy.store.revision - 1)
        store.endBatch()
        #expect(copy.lines == ["rejected 4 a b c f"] && copy.judge().missedRevisions == 2)
    }

    @Test func otherPoliciesBeginANewCount() throws {
        try copy.bind(lua: "return false")
        copy.put("k")
        #expect(copy.lines == ["rejected 1 k"])
        try copy.bind(lua: "return false, 'no'")
        #expect(copy.lines == ["stored rejected 1 k"])
    }

    @Test func messagesAreBoundedAndHaveNoValues() throws {
        try copy.bind(lua: #"local v = a:op(1).value return false, ('%s: "%s" in %s'):format(a.key, v:sub(2), v)"#)
        for letter in "abcdefghijklmnopqrstuvwxyz" { copy.put("key-\(letter)", "pin") }
        let findings = copy.judge().policies[0].findings
        #expect(findings[0].message == "key-a: <value> in <value>")
        #expect(findings.count == Findings.maxFindingsOfPolicy + 1 && findings.last?.count == 6)
    }
}
