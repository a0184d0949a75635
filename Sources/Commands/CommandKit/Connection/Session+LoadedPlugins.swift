import Moonraft
import MoonraftAdminWire

extension Session {
    /// A diagnosis may use a sample that is a little younger than this.
    private static let samplePause = Duration.milliseconds(300)
    /// The member that responds waits for those that hang.
    private static let diagnosisTime = Duration.seconds(5)

    /// What the members find wrong now, causes and effects alike.
    package func presentFindings() async throws(CallError) -> [Moonraftpb_Finding] {
        try? await Task.sleep(for: Self.samplePause)
        let diagnosis: Moonraftpb_DiagnoseResponse = try await channel.call(
            .diagnose, Moonraftpb_DiagnoseRequest(), timeout: options.commandTimeout + Self.diagnosisTime)
        return diagnosis.findings.flatMap { [$0] + $0.effects }.filter { !$0.isOver }
    }

    /// Asks the members how they fare with the active set. One that has accepted it can still fail to open its sinks.
    ///
    /// - Throws: if a member rejects requests because it lacks the set.
    package func checkLoadedPlugins() async throws(CommandError) {
        let deadline = ContinuousClock.now + options.commandTimeout
        while true {
            let findings: [Moonraftpb_Finding]
            do throws(CallError) {
                findings = try await presentFindings()
            } catch {
                if error.code == .unimplemented { return }
                return warn("Warning: cannot check that the members have loaded the set: \(error.clientText)")
            }
            guard let missing = findings.first(where: { $0.check == "plugins-missing" }) else {
                for finding in findings where finding.check == "derived-not-ready" {
                    warn(Columns.line("\(finding.text) `\(Program.name) plugin status` shows the progress."))
                }
                return
            }
            guard .now < deadline else {
                throw CommandError(
                    .error,
                    Columns.line("\(missing.members.joined(separator: ", ")): \(missing.text) \(missing.detail)"),
                    hint: "Correct the cause, or run: \(Program.name) plugin rollback")
            }
        }
    }
}
