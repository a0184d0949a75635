// The interface of modules, seen from a module that these tests define.

import Foundation
import MoonraftBase
import MoonraftMetrics
import MoonraftModuleFixture
import MoonraftNode
import MoonraftWire
import NIOCore
import SwiftProtobuf
import Synchronization
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture
@testable import MoonraftModuleKit
@testable import MoonraftTestBasics

extension MoonraftAPI.Method {
    fileprivate static let greet = Self(MethodDefinition("test.Greeter", "Greet"))
}

private final class Greeter: Module {
    private static let greeting = MemberQuery<Google_Protobuf_StringValue, Google_Protobuf_StringValue>("greeting")

    let objection = Mutex<String?>(nil)
    private let member: MemberHandle

    init(_ member: MemberHandle) { self.member = member }

    var routes: [MethodRoute] {
        [
            .unary(.greet) { [member] request, message in
                member.ask(Self.greeting, try decodeMessage(message), for: request) { members in
                    request.respond(Google_Protobuf_StringValue(members[0].value?.value ?? members[0].problem).encoded)
                }
            }
        ]
    }

    var queries: [QueryHandler] {
        [
            Self.greeting.handler(ifLate: "it is shy") { name in
                if name.value.isEmpty { throw QueryProblem("it greets no stranger") }
                return Google_Protobuf_StringValue("hello, \(name.value)")
            }
        ]
    }

    var readinessProblem: String? { objection.withLock { $0 } }

    private static let greeters = Metric.gauge("test_greeters", "Greeters.")

    func writeMetrics(to out: inout Exposition) { out.write(Self.greeters, 1) }
}

@Suite struct ModuleTests {
    @Test func aModuleServesAMethodByAskingTheMembers() throws {
        try withNode(modules: [Greeter.self]) { served throws in
            func greet(_ name: String) throws -> String {
                let response = try served.response(.greet, Google_Protobuf_StringValue(name).encoded)
                return try Google_Protobuf_StringValue(serializedBytes: response).value
            }
            #expect(try greet("Ann") == "hello, Ann")
            #expect(try greet("") == "it greets no stranger")
        }
    }

    @Test func theExampleOfTheContributingGuideWorksAsPrinted() throws {
        let example = try Repository.text(of: "Tests/Unit/Server/ModuleKit/DeletionsModule.swift")
        #expect(try Repository.text(of: "CONTRIBUTING.md").contains(example))
        try withNode(modules: [DeletionsModule.self], flags: ["--deletions.prefix=a"]) { served throws in
            for key in ["b", "a1", "a2"] {
                #expect(served.write(key) == .ok)
                #expect(
                    served.call(.deleteRange, Etcdserverpb_DeleteRangeRequest.with { $0.key = Data(key.utf8) }.encoded)
                        == .ok)
            }
            #expect(eventually { (try? served.http("POST", "/v3/deletions/count", body: "{}").body) == "\"2\"" })
            #expect(try served.http("GET", "/metrics").body.contains("\nexample_deletions_total 2\n"))
        }
    }

    @Test func aMethodIsForAdministratorsUnlessItSaysOtherwise() throws {
        try withNode(modules: [Greeter.self], options: { $0.passwordCost = 4 }) { served throws in
            served.switchAuthenticationOn()
            #expect(served.call(.greet).code == .invalidArgument)
            #expect(served.call(.greet, metadata: try served.logIn("guest")) == .permissionDenied)
            #expect(served.call(.greet, metadata: try served.logIn("root")) == .ok)
        }
    }

    @Test func aMemberWithoutAModuleHasNeitherItsMethodsNorItsQueries() throws {
        try withNode { served throws in
            #expect(served.call(.greet).code == .unimplemented)
            let query = MemberQuery<Google_Protobuf_Empty, Google_Protobuf_Empty>("greeting").encode(.init())
            let bytes = try served.modules.host.queryHandler(query, served.server.rpc.loops[0].eventLoop).wait()
            let member = MemberResponse<Google_Protobuf_Empty>(
                .init(member: .init(id: 1, name: "a"), result: .success(bytes)))
            #expect(member.responds && member.value == nil && member.problem == "does not know this query")
        }
    }

    @Test func aModuleAddsMetricsAndCanKeepItsMemberUnready() throws {
        try withNode(modules: [Greeter.self]) { served throws in
            _ = try served.response(.greet, [])
            let page = try served.http("GET", "/metrics").body
            #expect(page.contains("\ntest_greeters 1\n") && page.contains("grpc_service=\"test.Greeter\""))
            #expect(try served.http("GET", "/readyz").status == 200)
            (served.modules.host.modules[0] as? Greeter)?.objection.withLock { $0 = "it is asleep" }
            #expect(try served.http("GET", "/readyz").body.contains("[-]modules failed: it is asleep"))
        }
    }

    @Test func aRecordChangesOnlyFromItsCurrentVersionAndTheBusReportsIt() throws {
        try withNode { served throws in
            let member = served.modules.member
            let seen = Mutex<[String]>([])
            member.subscribe(as: "records") { delivery in
                for case .record(let name, let version) in delivery.events {
                    seen.withLock { $0.append("\(name) \(version)") }
                }
            }
            let first = member.records["a"]
            for value: UInt8 in [1, 2] {
                member.records.compareAndSwap(first, to: [value]) { isSwapped in
                    seen.withLock { $0.append("\(isSwapped)") }
                }
            }
            #expect(eventually { seen.withLock { $0.sorted() } == ["a 1", "false", "true"] })
            #expect(member.records["a"].value == [1])
        }
    }

    @Test func aSubscriberThatHangsDelaysNobodyAndLearnsThatItsQueueHasOverflowed() throws {
        try withNode { served throws in
            let member = served.modules.member
            let mayGoOn = DispatchSemaphore(value: 0)
            let hasOverflowed = DispatchSemaphore(value: 0)
            let sawKey = DispatchSemaphore(value: 0)
            member.subscribe(as: "hangs") { delivery in
                mayGoOn.wait()
                mayGoOn.signal()
                if delivery.hasOverflowed { hasOverflowed.signal() }
            }
            member.subscribe(as: "listens", includesData: true) { delivery in
                if delivery.gap != nil || delivery.events.contains(where: { $0.name == "revision" }) { sawKey.signal() }
            }
            for _ in 0..<10_000 { served.node.bus.publish([.plugin(.loaded)]) }
            #expect(served.write("a") == .ok)
            #expect(sawKey.wait(timeout: .now() + 60) == .success)
            mayGoOn.signal()
            #expect(hasOverflowed.wait(timeout: .now() + 60) == .success)
        }
    }
}
