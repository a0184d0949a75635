import Foundation
import MoonraftWire
import Testing

@testable import Moonraft

/// The parts of the library that need no server.
@Suite struct DecisionTests {
    private func retries(_ effect: Moonraft.Method.Effect, after error: CallError) -> Bool {
        var state = RetryState(effect: effect, endpointCount: 3, waitsForConnection: true, canLogIn: true)
        return state.failed(with: error).retries
    }

    @Test func aWriteIsRepeatedOnlyIfItCannotHaveHadAnEffect() {
        let harmless = [
            CallError(.unavailable, "etcdserver: no leader"), CallError(.unavailable, "refused", origin: .connect),
            CallError(.unauthenticated, "etcdserver: invalid auth token"),
            CallError(.resourceExhausted, "etcdserver: too many requests"),
        ]
        let doubtful = [
            CallError(.unavailable, "etcdserver: request timed out"),
            CallError(.unavailable, "etcdserver: leader changed"),
            CallError(.unavailable, "upstream connect error"),
            CallError(.unknown, "Unexpected non-200 HTTP Status Code (500)."),
            CallError(.unknown, "context deadline exceeded"),
        ]
        for error in harmless { #expect(retries(.write, after: error), "\(error)") }
        for error in doubtful {
            #expect(!retries(.write, after: error) && retries(.read, after: error), "\(error)")
            #expect(MoonraftError.Code.outcomeUnknown ~= error.publicError(isWrite: true))
        }
    }

    private func sent(_ code: StatusCode, _ message: String, _ trailers: [String: String]) -> CallError {
        CallError(code, message) { trailers[$0] }
    }

    @Test func theTrailersDecideWhateverTheMessageSays() {
        #expect(retries(.write, after: sent(.unavailable, "reworded", ["moonraft-reason": "MEMBER_NOT_SERVING"])))
        #expect(!retries(.write, after: sent(.unavailable, "moonraft: this member is repairing its database", [:])))
        let policy = ["moonraft-reason": "POLICY", "moonraft-plugin": "p", "moonraft-no-effect": "true"]
        let rejected = sent(.unavailable, "plugin p: etcdserver: no leader", policy)
        #expect(!retries(.read, after: rejected))
        let rejection = rejected.publicError(isWrite: true) as? PolicyRejection
        #expect(rejection?.plugin == "p" && rejection?.message == "etcdserver: no leader")
    }

    @Test func aReasonOfALaterReleaseIsRepeatedOnlyIfItHadNoEffect() {
        #expect(!retries(.write, after: sent(.unavailable, "etcd is busy", ["moonraft-reason": "NEW"])))
        #expect(
            retries(.write, after: sent(.unavailable, "", ["moonraft-reason": "NEW", "moonraft-no-effect": "true"])))
    }

    @Test func aRevisionThatArrivesInFragmentsCountsOnlyWhenItIsWhole() throws {
        func response(_ text: String) throws -> Etcdserverpb_WatchResponse { try .init(textFormatString: text) }
        let half = try response("header { revision: 99 } fragment: true events { kv { key: 'a' mod_revision: 6 } }")
        var position = WatchPosition(seen: 5)
        position.beginStream()
        #expect(position.take(half) == nil && position.resumeRevision == 5)
        position.beginStream()
        #expect(position.take(try response("header { revision: 99 } events { kv { mod_revision: 5 } }")) == nil)
        #expect(position.take(half) == nil)
        let whole = position.take(try response("header { revision: 99 } events { kv { key: 'b' mod_revision: 6 } }"))
        #expect(whole?.events.count == 2 && position.resumeRevision == 6)
    }

    @Test(arguments: [
        "", "host", "host:port", "host:70000", "http://host", "http://u@host:1", "host:1/path", "ftp://host:1",
    ])
    func malformedEndpointsAreRejected(text: String) { #expect(throws: MoonraftError.self) { try Endpoint(text) } }

    @Test func noCallThatChangesSomethingTwiceIsRepeated() {
        let repeated: [Moonraft.Method] = [
            .range, .leaseTimeToLive, .leaseLeases, .memberList, .alarm, .status, .hashKV, .authStatus, .userGet,
            .userList,
            .roleGet, .roleList, .pluginPutPiece, .pluginList, .pluginGetPiece,
        ]
        let once: [Moonraft.Method] = [
            .put, .deleteRange, .txn, .compact, .leaseGrant, .leaseRevoke, .memberAdd, .memberRemove, .memberUpdate,
            .memberPromote, .moveLeader, .defragment, .authEnable, .authDisable, .userAdd, .userDelete,
            .userChangePassword,
            .userGrantRole, .userRevokeRole, .roleAdd, .roleDelete, .roleGrantPermission, .roleRevokePermission,
            .pluginPutSet, .pluginActivate,
        ]
        for method in repeated { #expect(method.effect != .write, "\(method.path)") }
        for method in once { #expect(method.effect == .write, "\(method.path)") }
    }

    @Test func aCertificateMustNameTheHostOrTheFileOfASocket() throws {
        let hosts = [
            ("https://node:1/", "node"), (":1", "127.0.0.1"), ("unixs:///run/node:1", "node:1"),
            ("unixhost:1", "unixhost"),
        ]
        for (text, host) in hosts { #expect(try Endpoint(text).host == host) }
    }

    @Test func endpointsHaveTheFormsOfEtcdsClient() throws {
        func tcp(_ text: String) throws -> String {
            guard case .tcp(let host, let port) = try Endpoint(text).address else { return "unix" }
            return "\(host) \(port)"
        }
        #expect(try tcp("127.0.0.1:2379") == "127.0.0.1 2379")
        #expect(try tcp("http://node:1/") == "node 1")
        #expect(try tcp("[::1]:2379") == "::1 2379")
        #expect(try tcp("unix:///tmp/s") == "unix")
        #expect(try tcp("https://node:1") == "node 1")
        let texts = ["a:1", "http://a:1", "https://a:1", "unix:/s", "unixs:///s"]
        #expect(try texts.map { try Endpoint($0).usesTLS(hasOptions: false) } == [false, false, true, false, true])
        #expect(try texts.map { try Endpoint($0).usesTLS(hasOptions: true) } == [true, false, true, true, true])
    }

    @Test func aDumpOfTheConfigurationDoesNotReadTheEventLoops() throws {
        var dumped = ""
        dump(try ClientConfiguration(endpoints: ["[::1]:2379"]), to: &dumped)
        #expect(dumped.contains("requestTimeout") && !dumped.contains("EventLoop"))
    }

    @Test func secretsAreNotPrinted() throws {
        let identity = TLSOptions.Identity(certificateChain: .pem("public"), privateKey: .pem("secret"))
        let configuration = try ClientConfiguration(
            endpoints: ["[::1]:2379"], credentials: .password(user: "u", password: "secret"),
            tls: .init(identity: identity))
        var dumped = ""
        dump(configuration, to: &dumped)
        #expect(!"\(configuration) \(dumped)".contains("secret"))
    }
}
