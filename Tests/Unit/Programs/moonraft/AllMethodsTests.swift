// What holds for every method of the server, whichever module adds it.

import MoonraftBase
import MoonraftBlockingClient
import MoonraftModuleKit
import MoonraftRPC
import MoonraftReplica
import MoonraftServer
import MoonraftSettings
import MoonraftStateMachine
import MoonraftWire
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture

let allSettings = SettingTable(allModules)

/// Switches on the methods that are off by default, as far as the server has them.
let allMethodsOn = ["clients.console"].filter { allSettings.byKey[$0] != nil }.map { "--" + $0 }

@Suite struct AllMethodsTests {
    @Test func theTestsOfAllMethodsKnowThoseOfTheModules() throws {
        try withStillNode(modules: allModules) { still throws in
            #expect(try still.onLoop { Set($0.path.handlers.keys) } == Set(still.modules.methods))
        }
    }

    @Test func aCallWithoutTheUserThatItNeedsIsRejected() throws {
        try withUsers(modules: allModules, flags: allMethodsOn) { served, _, _ in
            let nobody = RPCStatus(.invalidArgument, "etcdserver: user name is empty")
            for method in served.modules.methods where method.needsUser && method != .watch {
                let message: [UInt8] =
                    switch method {
                    case .txn: Encoded.txn(reading: "open")
                    case .leaseKeepAlive: Encoded.id(1)
                    default: Encoded.name("open")
                    }
                #expect(try served.outcome(method, message) == nobody, "\(method)")
            }
            let watch: Etcdserverpb_WatchResponse = try served.open(.watch, Encoded.watch("open")).take()
            #expect(watch.canceled && watch.cancelReason == nobody.description)
        }
    }

    @Test func rootMayMakeEveryCall() throws {
        try withUsers(modules: allModules) { served, _, _ throws in
            let root = try #require(SignedInUser(Principal(name: AuthName("root")), served.node.auth))
            for method in served.modules.methods where method.needsUser {
                #expect(Encoded.name("closed").withUnsafeBytes { root.rejection(method, $0) == nil }, "\(method)")
            }
        }
    }

    @Test func noMethodAcceptsAMessageThatCannotBeDecoded() throws {
        try withStillNode(modules: allModules) { still throws in
            still.lead()
            for method in still.modules.methods where method != .snapshot {
                #expect(try still.outcome(method, [0xFF]) != .ok, "\(method)")
            }
        }
    }
}
