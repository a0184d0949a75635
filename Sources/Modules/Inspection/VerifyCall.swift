// moonraftpb.Inspection/Scan with `verify_derived`: whether derived prefixes equal what a rebuild would give.

import FoundationEssentials
import MoonraftAPI
import MoonraftBase
import MoonraftInspectionMessages
import MoonraftModuleKit
import MoonraftPluginHost
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftStateMachine
import MoonraftThreads

/// A verification reads all sources, so it has a thread of its own.
enum VerifyCall {
    /// - Parameter plugin: the id of a binding; empty for all.
    static func serve(_ request: Request, _ gate: PolicyGate, _ stored: MemberStore, plugin: String) throws(RPCStatus) {
        let engine = gate.engine
        guard !engine.isVerifying.exchange(true, ordering: .relaxed) else {
            throw RPCStatus(.failedPrecondition, "moonraft: this member is still busy with another verification")
        }
        let loop = request.context.loop
        let respond = LoopContinuation(on: loop) { (result: Result<Moonraftpb_ScanResponse, any Error>) in
            switch result {
            case .failure(let error): request.reject(RPCStatus(error))
            case .success(var response):
                response.header = request.context.generatedHeader()
                request.respond(response.encoded)
            }
        }
        OwnedThread(name: "verify") { [set = gate.plugins.set, call = request.call] in
            let derivations = set.derivations.filter { plugin.isEmpty || $0.plugin == plugin }
            let result = Result { try verify(derivations, of: set, stored) { call.hasEnded(by: .now) } }
            engine.isVerifying.store(false, ordering: .relaxed)
            loop.eventLoop.execute { loop.batch { respond.body(result) } }
        }.detach()
    }

    private static func verify(
        _ derivations: [Derivation], of set: PluginSet, _ stored: MemberStore, isAbandoned: () -> Bool
    )
        throws
        -> Moonraftpb_ScanResponse
    {
        let store = try stored.makeView()
        var response = Moonraftpb_ScanResponse()
        for derivation in derivations {
            let before = stored.timers
            let state = derivation.state(in: before)
            guard state == .ready else {
                throw RPCStatus(
                    .failedPrecondition,
                    "moonraft: the derived keys are \(state.rawValue); wait for them with `moonctl plugin run \(derivation.job)`"
                )
            }
            let report = try TrialRebuild(derivation, on: store).run(set, isAbandoned: isAbandoned)
            guard stored.timers[derivation.job] == before[derivation.job] else {
                throw RPCStatus(.aborted, "moonraft: the state of \(derivation.job) has changed meanwhile; try again")
            }
            response.verifiedPrefixes += derivation.prefixes.map { Data($0) }
            response.scanned += Int64(report.keys)
            response.differences += Int64(report.differences)
            response.findings += report.findings.map { finding in
                .with {
                    $0.key = Data(finding.key)
                    $0.plugin = derivation.plugin
                    $0.text = finding.text
                }
            }
        }
        return response
    }
}
