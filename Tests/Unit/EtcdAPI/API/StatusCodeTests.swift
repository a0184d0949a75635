// Clients of etcd compare both the code and the text of an error (api/v3rpc/rpctypes/error.go).

import MoonraftBase
import MoonraftBlockingClient
import MoonraftMVCC
import MoonraftReplica
import MoonraftStateMachine
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture

@Suite struct StatusCodeTests {
    @Test func everyErrorOfTheStateMachineHasItsCode() {
        let codes: [RPCCode: [ApplyError]] = [
            .invalidArgument: [
                .keyEmpty, .keyNotFound, .valueProvided, .leaseProvided, .tooManyOperations, .duplicateKey,
                .invalidSortOption, .userNameEmpty, .roleNameEmpty, .authenticationFailed, .permissionNotGiven,
                .invalidAuthManagement, .authRevisionOld, .nameTooLong, .malformed, .unknownCommand,
            ],
            .outOfRange: [.compacted, .futureRevision, .leaseTTLTooLarge],
            .notFound: [.leaseNotFound, .memberNotFound, .pluginSetNotFound],
            .resourceExhausted: [.noSpace, .tooManyAlarms, .tooManyMembers, .responseTooLarge, .pluginsTooLarge],
            .failedPrecondition: [
                .leaseExists, .memberExists, .peerURLExists, .notLearner, .rootUserMissing, .rootRoleMissing,
                .userExists, .userNotFound, .roleExists, .roleNotFound, .roleNotGranted, .permissionNotGranted,
                .authNotEnabled, .preconditionNotMet, .notImporting, .notEmpty, .importGap, .importTakenOver,
                .importOver, .pluginPackageMissing, .pluginSetOutdated, .pluginActivationUnderWay, .recordOutdated,
                .leaseIsShared,
            ],
            .aborted: [.conflict, .timerStepTaken],
            .permissionDenied: [.permissionDenied], .unauthenticated: [.sessionEnded],
            .dataLoss: [.corrupt, .dataLoss],
            .unavailable: [.importing, .readOnly, .pluginsChanged],
        ]
        for error in ApplyError.allCases {
            let status = RPCStatus(error)
            #expect(codes[status.code]?.contains(error) == true && status.message == error.message, "\(error)")
        }
    }

    @Test func everyErrorOfTheNodeHasTheCodeAndTextOfEtcd() {
        let expected: [NodeError: (RPCCode, String)] = [
            .noLeader: (.unavailable, "no leader"),
            .leaderChanged: (.unavailable, "leader changed"),
            .timedOut: (.unavailable, "request timed out"),
            .stopped: (.unavailable, "server stopped"),
            .timedOutByLeaderFailure: (.unavailable, "request timed out, possibly due to previous leader failure"),
            .unhealthyCluster: (.unavailable, "unhealthy cluster"),
            .tooManyRequests: (.unknown, "too many requests"),
            .transferTimedOut: (.unknown, "request timed out, leader transfer took too long"),
            .notEnoughStartedMembers: (.unknown, "re-configuration failed due to not enough started members"),
            .requestTooLarge: (.invalidArgument, "request is too large"),
            .memberNotFound: (.notFound, "member not found"),
            .notLeader: (.failedPrecondition, "not leader"),
            .badTransferTarget: (.failedPrecondition, "bad leader transferee"),
            .learnerNotReady: (.failedPrecondition, "can only promote a learner member which is in sync with leader"),
            .memberExists: (.failedPrecondition, "member ID already exist"),
            .peerURLExists: (.failedPrecondition, "Peer URLs already exists"),
            .notLearner: (.failedPrecondition, "can only promote a learner member"),
            .tooManyLearners: (.failedPrecondition, "too many learner members in cluster"),
            .notCapable: (.failedPrecondition, "not capable"),
            .diskFull: (.resourceExhausted, "mvcc: database space exceeded: the disk is full"),
        ]
        #expect(RPCStatus(NodeError.leaseFull).reason == .tooCostly)
        for error in NodeError.allCases where error != .leaseFull {
            let status = expected[error].map { RPCStatus($0.0, "etcdserver: " + $0.1) }
            #expect(RPCStatus(error) == status && RPCStatus(error as any Error) == status, "\(error)")
        }
    }

    @Test func errorsOfTheStoreAreThoseOfTheSameWrite() {
        #expect(RPCStatus(MVCCError.sealed) == RPCStatus(ApplyError.importing))
        let damaged = RPCStatus(MVCCError.corruptRecord(Revision(main: 5, sub: 2)))
        #expect(damaged == RPCStatus(.dataLoss, "moonraft: record at 5.2 is damaged"))
    }

    @Test func aMessageThatCannotBeDecodedIsAnInternalErrorAsInGRPC() throws {
        try withStillNode { still throws in
            still.lead()
            let others: [MoonraftAPI.Method] = [.snapshot, .downgrade]
            for method in MoonraftAPI.Method.builtIn where !others.contains(method) {
                #expect(try still.outcome(method, [0xFF]).code == .internal, "\(method)")
            }
        }
    }

    @Test func aCallWithoutItsRequestEnds() throws {
        try withStillNode { still throws in
            for method in [MoonraftAPI.Method.lock, .campaign, .observe] {
                let stream = still.client.openStream(method.path)
                stream.closeSend()
                #expect(try stream.end().status.code == .internal, "\(method)")
            }
        }
    }
}
