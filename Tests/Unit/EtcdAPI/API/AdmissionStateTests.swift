// The course of a request through its checks, without a node.

import MoonraftBase
import MoonraftPluginRuntime
import Testing

@testable import MoonraftAPI

@Suite struct AdmissionStateTests {
    private let frozen = RPCStatus(.failedPrecondition, "plugin freeze: frozen")
    private let stalled = RPCStatus(.failedPrecondition, "plugin audit: stalled")

    /// A message of a stream whose checks before `check` have allowed it.
    private func state(at check: AdmissionCheck) -> AdmissionState {
        var state = AdmissionState(.message)
        var action = state.start()
        while action != .run(check) { action = state.decided(.allow) }
        return state
    }

    @Test func usersAndRolesDecideBeforeTheHooksAndAgainAfterThem() {
        var state = AdmissionState(.message)
        var actions = [state.start()]
        while case .run = actions.last { actions.append(state.decided(.allow)) }
        let checks: [AdmissionCheck] = [
            .plugins, .user, .identity, .leaseKeys, .authz, .admitMutate, .chosenLeases, .admitValidate,
            .conflicts, .audit, .permissions,
        ]
        #expect(actions == checks.map { .run($0) } + [.admit])
        #expect(!state.hasWaited)
    }

    @Test(arguments: [AdmissionCheck.plugins, .user, .identity, .leaseKeys, .permissions])
    func aDenialOutsideTheHooksEndsTheRequestAtOnce(check: AdmissionCheck) {
        var state = state(at: check)
        #expect(state.decided(.deny(.permissionDenied)) == .reject(.permissionDenied))
    }

    @Test(arguments: [AdmissionCheck.authz, .admitMutate, .admitValidate])
    func theDenialOfAHookIsRecordedFirst(check: AdmissionCheck) {
        var state = state(at: check)
        #expect(state.decided(.deny(frozen)) == .run(.audit))
        #expect(state.rejection == frozen)
        #expect(state.decided(.allow) == .reject(frozen))
    }

    @Test func aCheckRunsAgainAfterItsReadIndex() {
        var state = state(at: .admitValidate)
        #expect(state.decided(.wait(for: .readIndex)) == .wait(for: .readIndex))
        #expect(state.resumed() == .run(.admitValidate))
        #expect(state.readIndex == .applied && state.hasWaited)
    }

    @Test func theKeysOfLeasesAreNoReadIndex() {
        var state = state(at: .leaseKeys)
        _ = state.decided(.wait(for: .leaseKeys))
        #expect(state.resumed() == .run(.leaseKeys))
        #expect(state.readIndex == .notAwaited)
    }

    @Test func withoutALeaderOnlySomeRequestsContinue() {
        var read = state(at: .user)
        var status = state(at: .user)
        _ = read.decided(.wait(for: .readIndex))
        #expect(read.resumed(failure: .noLeader) == .reject(.noLeader))
        _ = status.decided(.wait(for: .readIndexIfPossible))
        #expect(status.resumed(failure: .noLeader) == .run(.user))
        #expect(status.readIndex == .unavailable)
    }

    @Test func aRequestWhoseClientHasLeftIsRecordedButNotServed() {
        var state = state(at: .authz)
        _ = state.decided(.wait(for: .lease))
        #expect(state.resumed(isAbandoned: true) == .run(.audit))
        #expect(state.decided(.allow) == .reject(.abandoned))
    }

    @Test func newPluginsEvaluateTheRequestFromItsBeginning() {
        var state = state(at: .authz)
        _ = state.decided(.allow(warnings: ["old: careful"]))
        #expect(state.warnings == ["old: careful"])
        _ = state.decided(.wait(for: .readIndex))
        #expect(state.resumed(pluginsWereReplaced: true) == .run(.identity))
        #expect(state.warnings.isEmpty)
    }

    @Test func aRecordedDecisionIsNotEvaluatedAgain() {
        var state = state(at: .audit)
        _ = state.decided(.wait(for: .auditRecord))
        #expect(state.resumed(pluginsWereReplaced: true) == .run(.permissions))
    }

    @Test func aRecordThatCannotBeWrittenRejectsTheRequestButKeepsAnEarlierReason() {
        var allowed = state(at: .audit)
        var denied = state(at: .authz)
        _ = allowed.decided(.wait(for: .auditRecord))
        #expect(allowed.resumed(failure: stalled) == .reject(stalled))
        _ = denied.decided(.deny(frozen))
        _ = denied.decided(.wait(for: .auditRecord))
        #expect(denied.resumed(failure: stalled) == .reject(frozen))
    }
}
