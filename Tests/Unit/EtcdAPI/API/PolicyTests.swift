// What plugins change of a request replaces that part, and the rest of the request stays.

import Foundation
import MoonraftRPC
import MoonraftWire
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture

/// Writes every value in capitals.
private let shouter = """
    return { admit_mutate = function(req)
      for _, op in req:ops() do
        if op.kind == "put" then op:set_value(string.upper(op.value)) end
      end
    end }
    """

private func put(_ value: String, _ options: (inout Etcdserverpb_PutRequest) -> Void) -> Etcdserverpb_PutRequest {
    var put = Etcdserverpb_PutRequest()
    put.key = Data("k".utf8)
    put.value = Data(value.utf8)
    options(&put)
    return put
}

@Test func aPutWithAChangedValueKeepsItsOtherOptions() throws {
    try withNode(plugin: (["admit_mutate"], shouter)) { served in
        #expect(served.grantLease(7) == .ok)
        #expect(served.call(.put, put("one") { $0.lease = 7 }.encoded) == .ok)
        let second = put("two") {
            $0.ignoreLease = true
            $0.prevKv = true
        }
        let response = try Etcdserverpb_PutResponse(serializedBytes: try served.response(.put, second.encoded))
        #expect(response.prevKv.value == Data("ONE".utf8))
        let pair = try served.read("k")
        #expect(pair?.value == Data("TWO".utf8) && pair?.lease == 7)
        // In a transaction, too.
        let third = Etcdserverpb_TxnRequest.with {
            $0.success = [.with { $0.requestPut = put("three") { $0.ignoreLease = true } }]
        }
        #expect(served.call(.txn, third.encoded) == .ok)
        let last = try served.read("k")
        #expect(last?.value == Data("THREE".utf8) && last?.lease == 7)
    }
}

/// The server checks a changed request again before the next hook sees it.
@Test func aPluginCannotGrowARequestBeyondTheLimit() throws {
    let padder = """
        return {
          admit_mutate = function(req)
            for _, op in req:ops() do
              if op.kind == "put" then op:set_value(op.value .. string.rep("x", 500)) end
            end
          end,
          admit_validate = function(req)
            for _, op in req:ops() do
              if op.kind == "put" and #op.value > 1000 then return false, "a request beyond the limit came here" end
            end
          end,
        }
        """
    let hooks = ["admit_mutate", "admit_validate"]
    try withNode(plugin: (hooks, padder), options: { $0.maxRequestBytes = 1000 }) { served in
        #expect(served.write("small") == .ok)
        #expect(served.write("large", String(repeating: "v", count: 600)) == .requestTooLarge)
    }
}

/// The server passes over hooks that remember a request. It must go on with the first one that does not.
@Test(arguments: [["authz", "admit_validate"], ["authz", "admit_mutate", "admit_validate"]])
func aRememberedDecisionSkipsNoLaterHook(hooks: [String]) throws {
    let mutates = hooks.contains("admit_mutate")
    let policy = """
        local function each(judge) return function(req) for _, op in req:ops() do return judge(op) end end end
        return {
          init = function() hook.pure("authz") hook.pure("admit_validate") end,
          authz = each(function(op) return not op:touches("secret/") end),
          admit_mutate = \(mutates) and each(function(op) if op.kind == "put" then op:set_value(op.value .. "!") end end) or nil,
          admit_validate = each(function(op) if op:exceeds(nil, 3) then return false, "too long" end end),
        }
        """
    try withNode(plugin: (["init"] + hooks, policy)) { served in
        for _ in 0..<5 {
            for _ in 0..<3 { #expect(served.write("k", "a") == .ok) }
            #expect(served.write("secret/k", "a").code == .permissionDenied)
            #expect(served.write("k", "abcd").code == .invalidArgument)
            #expect(served.write("k", "abc").code == (mutates ? .invalidArgument : .ok))
        }
    }
}
