// Every request ends once, whatever happens to it: one response, one duration, one line for a slow request, one audit
// record.

import MoonraftKVCodec
import MoonraftRPC
import MoonraftServer
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture

extension ServedNode {
    /// Methods with one message and one response that do not wait for other clients.
    fileprivate var shortCalls: [Method] { modules.methods.filter { $0.flow == .unary && !$0.waitsForOthers } }
}

/// A message with which the call succeeds on a new node, where that is possible.
private func message(for method: Method) -> [UInt8] {
    var writer = ByteWriter(capacity: 64)
    switch method {
    case .range, .deleteRange: writer.string(1, "key")
    case .put:
        writer.string(1, "key")
        writer.string(2, "value")
    case .compact: writer.int64(1, 1)
    case .leaseGrant: writer.int64(1, 60)
    case .unlock, .leader: writer.string(1, "name")
    case .proclaim, .resign: writer.nested(1) { $0.string(2, "key") }
    case .authenticate: writer.string(1, "somebody")
    default: break
    }
    return writer.bytes
}

private let auditor = """
    local out
    return {
      init = function() out = sink.open{ path = "audit", sync = "never" } end,
      audit = function(record)
        if record.stage == "completed" then return out:write(record.rpc .. " " .. record.code) end
      end,
    }
    """

@Test func everyCallIsReportedOnceHoweverItEnds() throws {
    try withNode(modules: allModules) { served in
        // Hashing a password and searching the audit are slow by design, so such calls are never reported.
        for method in served.shortCalls where !method.hashesPassword && !method.asksAllMembers {
            for (name, bytes) in [("as it should be", message(for: method)), ("broken", [0xFF])] {
                let known = served.slowRequests.count
                let status = served.call(method, bytes)
                #expect(eventually { served.slowRequests.count > known }, "\(method) \(name) \(status)")
                let reported = served.slowRequests.dropFirst(known)
                #expect(reported.map(\.method) == [method.path], "\(method) \(name)")
                #expect(reported.first?.status == "\(status.code)", "\(method) \(name)")
            }
        }
    }
}

@Test func everyCallHasOneDuration() throws {
    try withNode(modules: allModules) { served in
        for method in served.shortCalls {
            served.call(method, message(for: method))
            served.call(method, [0xFF])
        }
        let statistics = try served.server.rpc.statistics()
        for method in served.shortCalls {
            let durations = [true, false].map { statistics.durations.doubling(method.id, isOK: $0).counts.reduce(0, +) }
            #expect(durations.reduce(0, +) == 2, "\(method) \(durations)")
        }
    }
}

@Test func everyCallThatPluginsKnowHasOneAuditRecord() throws {
    try withNode(plugin: (["init", "audit"], auditor), modules: allModules) { served in
        for method in served.shortCalls {
            guard let kind = method.pluginKind else { continue }
            for bytes in [message(for: method), [0xFF]] {
                let known = served.lines("audit").count
                let status = served.call(method, bytes)
                #expect(eventually { served.lines("audit").count > known }, "\(method) \(status)")
                #expect(served.lines("audit").dropFirst(known) == ["\(kind.name) \(status.code.rawValue)"], "\(method)")
            }
        }
    }
}

@Test func aRejectionByAPluginEndsTheCallOnce() throws {
    let denier = """
        return { authz = function() return deny("PERMISSION_DENIED", "not today") end }
        """
    try withNode(plugin: (["authz"], denier)) { served in
        for method in [Method.put, .range, .txn, .leaseGrant, .memberList, .status, .hashKV] {
            let known = served.slowRequests.count
            #expect(served.call(method, message(for: method)) == .permissionDenied, "\(method)")
            #expect(eventually { served.slowRequests.count == known + 1 }, "\(method)")
        }
    }
}

@Test func requestsThatTakeNoLongerThanAllowedAreNotReported() throws {
    try withNode(slowTime: .seconds(60), modules: allModules) { served in
        for method in served.shortCalls { served.call(method, message(for: method)) }
        #expect(served.slowRequests.isEmpty)
    }
}
