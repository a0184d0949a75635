import ArgumentParser
import FoundationEssentials
import Moonraft
import MoonraftAdminWire
import MoonraftBase
import MoonraftCommandKit
import MoonraftGoText
import MoonraftProgress
import MoonraftWire
import SwiftProtobuf

/// `plugin run`: begins a job and follows it. The leader runs it, so it goes on if this command is interrupted.
struct PluginRun: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "run", abstract: "Runs a job of a plugin, and shows its progress.",
        discussion: """
            If the job is running already, this command follows that run. It fails if a step fails, if the run is cancelled, \
            or if the job reports keys. After Ctrl-C or a failed step, the leader goes on with the job.

            EXAMPLES:
              # Build an index again
              moonctl plugin run by-city/build

              # With arguments, and without waiting
              moonctl plugin run users/migrate '{"to": 2}' --no-wait

              # Stop it
              moonctl plugin run users/migrate --cancel
            """)

    static let isDangerous = true
    /// Each query leaves an audit record.
    private static let pauses = Backoff(first: .milliseconds(100), max: .seconds(1))
    /// How long the cluster may be without an answer, for example during an election.
    private static let maxSilence = Duration.seconds(60)

    @Argument(help: "The id of the plugin and the name of the job, as PLUGIN/JOB.") var name: String
    @Argument(help: "The arguments as JSON.") var arguments: String?
    @Flag(inversion: .prefixedNo, help: "Wait for the end of the run.") var wait = true
    @Flag(help: "End the present run. Its steps so far are not undone.") var cancel = false
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        let session = try Session(self, printing: JobRunStatus.self)
        var request = Moonraftpb_PluginRunJobRequest()
        request.name = name
        request.arguments = arguments ?? ""
        request.cancel = cancel
        let begun: Moonraftpb_PluginRunJobResponse = try await session.call(.pluginRunJob, request)
        if cancel {
            return session.line(begun.wasRunning ? "Cancelled run \(begun.run) of \(name)" : "\(name) is not running")
        }
        if begun.wasRunning {
            guard arguments == nil else {
                throw CommandError(
                    .error, "run \(begun.run) of \(name) has not ended", hint: "Wait for it, or end it with --cancel.")
            }
            session.warn("Run \(begun.run) of \(name) was begun earlier.")
        }
        guard wait else { return session.line("Run \(begun.run) of \(name) is running") }
        let status = try await follow(begun.run, session)
        try session.print(status)
        if status.state == .running {
            throw CommandError(.error, nil, hint: "The leader tries the step again. --cancel ends the run.")
        }
        if status.state == .cancelled || status.reported > 0 { throw CommandError(.error, nil) }
    }

    /// Waits until the run has ended, or a step has failed.
    private func follow(_ run: UInt64, _ session: Session) async throws(CommandError) -> JobRunStatus {
        var bar: ProgressBar?
        defer { bar?.erase() }
        var pauses = Self.pauses
        var heardAt = ContinuousClock.now
        while true {
            do throws(CommandError) {
                // The member that responds may not have applied the beginning yet.
                if let status = try await status(session), status.number >= run {
                    heardAt = .now
                    if status.number > run { session.warn("Run \(status.number) has taken the place of run \(run).") }
                    if status.state != .running || status.failure != nil { return status }
                    bar =
                        bar
                        ?? ProgressBar(
                            name, in: .count(status.total == nil ? "steps" : "keys"), done: status.done ?? status.steps)
                    bar?.move(to: status.done ?? status.steps, of: status.total)
                } else if heardAt.duration(to: .now) > Self.maxSilence {
                    throw CommandError(.error, "the member does not have the job \(name) any more")
                }
            } catch {
                if heardAt.duration(to: .now) > Self.maxSilence { throw error }
            }
            guard (try? await Task.sleep(for: pauses.next())) != nil else { throw CommandError(.interrupted, nil) }
        }
    }

    private func status(_ session: Session) async throws(CommandError) -> JobRunStatus? {
        let json: Google_Protobuf_StringValue = try await session.call(.pluginStatus, Google_Protobuf_Empty())
        let plugins = (try? JSONDecoder().decode([PluginEntry.Plugin].self, from: Data(json.value.utf8))) ?? []
        return plugins.lazy.compactMap { plugin in
            plugin.scripts?.first { $0.kind == "job" && "\(plugin.id)/\($0.name)" == name }?.run
        }.first
    }
}

extension JobRunStatus: Report {
    package static var formats: Set<OutputFormat> { [.simple, .json] }

    package func simple(_ output: inout Output, _ style: OutputStyle) {
        for finding in findings {
            output.line((finding.key.isEmpty ? "" : "\(GoText.quote(finding.key)): ") + Columns.line(finding.text))
        }
        if reported > findings.count { output.line("and \(reported - UInt64(findings.count)) more") }
        output.line(Columns.line(sentence))
    }

    package func json(_ style: OutputStyle) -> JSONOutput { json }
}
