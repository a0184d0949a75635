import Logging
import MoonraftAPI
import MoonraftAdminWire
import MoonraftBase
import MoonraftMetrics
import MoonraftModuleKit
import MoonraftThreads
import SwiftProtobuf

extension Method {
    private static let service = "moonraftpb.Inspection"
    private static let traits: MethodDefinition.Traits = [
        .asksAllMembers, .isForOwnPages, .isServedByLearner, .isServedWithoutData, .isServedWhenFenced,
    ]

    package static let diagnose = Method(
        MethodDefinition(
            service, "Diagnose", traits: [traits, .isServedWithoutLeader],
            json: ("inspection/diagnose", Moonraftpb_DiagnoseRequest.self, Moonraftpb_DiagnoseResponse.self)))
    /// It checks the password itself.
    package static let emergencyDiagnose = Method(
        MethodDefinition(
            service, "EmergencyDiagnose", callers: .anybody, traits: [traits, .isOrdinaryLoad],
            auditKind: .authenticate,
            json: (
                "inspection/emergency-diagnose", Moonraftpb_EmergencyDiagnoseRequest.self,
                Moonraftpb_DiagnoseResponse.self
            )))
}

/// Watches the member, and tells `moonctl doctor`, `moonctl top` and the console what is wrong with the cluster.
package final class DoctorModule: Module {
    static let diagnosis = MemberQuery<Moonraftpb_DiagnoseRequest, Moonraftpb_DiagnosisReport>("diagnosis")
    /// The member with this id begins an orderly shutdown.
    private static let shutdown = MemberQuery<Google_Protobuf_UInt64Value, Google_Protobuf_Empty>("shutdown")
    private static let maxAnnouncementTime = Duration.milliseconds(500)

    private let member: MemberHandle
    private let events: EventFile
    private let monitor: Monitor
    private let diagnoses: DiagnosisService.Shared

    package init(_ member: MemberHandle) {
        let table = CheckTable(adding: member.checks)
        self.member = member
        events = EventFile(member.status, logger: member.logger)
        monitor = Monitor(member, events.annotations, table)
        diagnoses = DiagnosisService.Shared(member, table)
        // Before the node runs, because a sole voter is elected at once. A lost event only leaves a chart unexplained.
        member.subscribe(as: "doctor-events", includesLog: true) { [annotations = events.annotations] delivery in
            for case .log(let event) in delivery.events { annotations.note(event, at: secondsSince1970()) }
        }
    }

    package var routes: [MethodRoute] {
        [
            .unary(.diagnose) { [diagnoses] in try DiagnosisService(path: $0.path, shared: diagnoses).diagnose($0, $1)
            },
            .unary(.emergencyDiagnose) { [diagnoses] in
                try DiagnosisService(path: $0.path, shared: diagnoses).diagnoseInEmergency($0, $1)
            },
        ]
    }

    package var queries: [QueryHandler] {
        [
            Self.diagnosis.handler { [monitor] in monitor.report($0, on: $1) },
            Self.shutdown.handler { [peers = member.peers] id, loop in
                peers.counters.first { $0.id.rawValue == id.value }?.record.withLock { $0.shutdown = .now }
                return loop.makeSucceededFuture(Google_Protobuf_Empty())
            },
        ]
    }

    package func attach(to loop: LoopContext) {
        loop.loop.outcomes = OutcomeCounter(observing: loop, member.store.keys)
    }

    package func writeMetrics(to out: inout Exposition) { monitor.writeMetrics(to: &out) }

    package func start() {
        events.open()
        monitor.start()
    }

    package func stop() { monitor.stop() }

    package func processEnds(_ ending: ProcessEnding) {
        switch ending {
        case .shutdownBegins(let cause, let isEvicted):
            events.annotations.stop(because: cause, at: secondsSince1970())
            if !isEvicted { announceShutdown() }
        case .shutDown: events.close(.shutdown, atMost: 1_000)
        case .failure(let reason, let isFatal): events.close(.failure(reason), atMost: isFatal ? 100 : 1_000)
        }
    }

    package static func startFailed(because reason: String, _ member: MemberStatus, _ logger: Logger) {
        let events = EventFile(member, logger: logger)
        events.open()
        events.close(.failure(reason), atMost: 1_000)
    }

    /// Tells the others that this member stops on purpose. Only their diagnoses use that, so it waits just a moment.
    private func announceShutdown() {
        guard let responses = member.peers.queryAll(Self.shutdown.encode(.init(member.status.id.rawValue))) else {
            return
        }
        let done = Mailbox<Void>(capacity: 1)
        responses.whenComplete { _ in done.post(()) }
        var taken: [Void] = []
        done.take(into: &taken, deadline: .now + Self.maxAnnouncementTime)
    }
}
