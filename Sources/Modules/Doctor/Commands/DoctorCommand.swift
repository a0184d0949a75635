import ArgumentParser
import FoundationEssentials
import Moonraft
import MoonraftAdminWire
import MoonraftCommandKit
import MoonraftGoText
import MoonraftText
import SwiftProtobuf

/// `doctor`: what is wrong with a cluster, and what to do about it.
struct DoctorCommand: ClientCommand {
    static let configuration = CommandConfiguration(
        commandName: "doctor", abstract: "Checks all members, and says what is wrong and what fixes it.",
        discussion: """
            It needs an administrator, but no quorum. It exits with 1 if it finds a warning or worse, and with 2 if it \
            cannot check the cluster or write the bundle. A finding that is over does not make it fail.

            EXAMPLES:
              # What is wrong?
              moonctl doctor
              # From cron: silent unless something is critical
              moonctl doctor --quiet --fail-on critical
              # One archive for a bug report, without keys, values or secrets
              moonctl doctor --bundle report.tar.gz
            """)

    enum Level: String, CaseIterable, ExpressibleByArgument {
        case info, warning, critical

        var severity: Moonraftpb_Finding.Severity {
            switch self {
            case .info: .info
            case .warning: .warning
            case .critical: .critical
            }
        }
    }

    /// All that members keep.
    private static let bundledSeconds: UInt32 = 6 * 3600

    @Option(help: "The lowest severity that makes the command fail.") var failOn = Level.warning
    @Flag(help: "Print nothing unless the command fails.") var quiet = false
    @Option(
        help: ArgumentHelp(
            "Also write the findings, history, settings and metrics of all members to a .tar.gz file.",
            valueName: "file"))
    var bundle: String?
    @OptionGroup(title: "Global options") var global: GlobalFlags

    func run() async throws(CommandError) {
        let session = try Session(self, printing: DoctorReport.self)
        let request = Moonraftpb_DiagnoseRequest.with {
            $0.bundle = bundle != nil
            $0.historySeconds = bundle == nil ? 0 : Self.bundledSeconds
        }
        let diagnosis: Moonraftpb_DiagnoseResponse
        do throws(CallError) {
            diagnosis = try await Self.diagnose(request, session)
        } catch {
            let lines = [Self.hint(error)].compactMap(\.self) + (await Self.readiness(session))
            throw CommandError(
                .badConnection, "the cluster cannot be checked: \(error.clientText)",
                hint: lines.joined(separator: "\n"))
        }
        let fails = diagnosis.findings.contains { !$0.isOver && $0.severity.rawValue >= failOn.severity.rawValue }
        if fails || !quiet { try session.print(DoctorReport(diagnosis: diagnosis)) }
        if let bundle {
            try await Self.write(diagnosis, to: bundle)
            if !quiet {
                session.warn(
                    "Wrote \(bundle). It has the names of members, users and plugins, and the addresses of clients.")
            }
        }
        if fails { throw CommandError(.error, nil) }
    }

    /// Only members have the checks. So if the probes find something, a member is asked again, with their results.
    private static func diagnose(_ request: Moonraftpb_DiagnoseRequest, _ session: Session) async throws(CallError)
        -> Moonraftpb_DiagnoseResponse
    {
        let client = DiagnosisClient(session.options, endpoints: session.endpoints)
        var probes = ClientProbes(diagnosis: try await client.diagnose(request))
        await probes.run(session.options, given: session.endpoints)
        var request = request
        request.probes = probes.results
        var diagnosis = probes.diagnosis
        if !request.probes.isEmpty { diagnosis = try await client.diagnose(request) }
        diagnosis.notes += probes.notes
        return diagnosis
    }

    private static func hint(_ error: CallError) -> String? {
        if error.code == .unimplemented { return "The endpoint is not a member of Moonraft, or it has no doctor." }
        if error.origin == .tls { return CommandError(error, of: .diagnose).hint }
        guard error.mayLackQuorum else { return "Only an administrator may check the cluster. Name one with --user." }
        return "Name all members with --endpoints."
    }

    /// What the members that run, but take no calls, say about themselves.
    private static func readiness(_ session: Session) async -> [String] {
        var lines: [String] = []
        for endpoint in session.endpoints {
            let http = HTTPExchange(endpoint, tls: session.options.tls)
            let page = try? await http.send("GET", "/readyz", timeout: session.options.dialTimeout)
            lines += (page?.failedChecks ?? []).map { Columns.line("\(endpoint) runs, but is not ready: \($0)") }
        }
        return lines
    }

    // MARK: The bundle

    private static func write(_ diagnosis: Moonraftpb_DiagnoseResponse, to path: String) async throws(CommandError) {
        let scratch = FileManager.default.temporaryDirectory.appending(path: "moonctl-\(UUID().uuidString)")
        defer { try? FileManager.default.removeItem(at: scratch) }
        let name = "moonraft-bundle"
        do {
            try FileManager.default.createDirectory(
                at: scratch.appending(path: name), withIntermediateDirectories: true,
                attributes: [.posixPermissions: 0o700])
            for (file, text) in try files(of: diagnosis) {
                try Data(text.utf8).write(to: scratch.appending(path: "\(name)/\(file)"))
            }
        } catch {
            throw CommandError(.badConnection, "cannot write the bundle: \(error)")
        }
        // tar takes a name with a colon for a file on another host, unless it begins with a directory.
        let words = ["tar", "-czf", path.hasPrefix("/") ? path : "./" + path, "-C", scratch.path, name]
        if let failure = await ChildProcess.run(words.map { Array($0.utf8) }, adding: []) {
            throw CommandError(.badConnection, "cannot write \(path) with tar: \(failure.reason)")
        }
    }

    private static func files(of diagnosis: Moonraftpb_DiagnoseResponse) throws -> [String: String] {
        var files = ["findings.txt": DoctorReport(diagnosis: diagnosis).text(.plain)]
        var rest = diagnosis
        rest.session = ""
        for (index, member) in diagnosis.members.enumerated() where !member.metrics.isEmpty {
            let name = member.name.filter { $0.isASCII && ($0.isLetter || $0.isNumber || "-_".contains($0)) }.prefix(64)
            let stem = "\(name)-\(String(member.id, radix: 16))"
            files["\(stem).metrics.txt"] = member.metrics
            files["\(stem).settings.txt"] = member.settings.sorted(by: <).map { "\($0) = \($1)\n" }.joined()
            rest.members[index].metrics = ""
            rest.members[index].settings = [:]
        }
        var options = JSONEncodingOptions()
        options.preserveProtoFieldNames = true
        files["diagnosis.json"] = try rest.jsonString(options: options) + "\n"
        return files
    }
}

/// The findings of a diagnosis, for people and for programs.
struct DoctorReport: Report {
    static var formats: Set<OutputFormat> { [.simple, .json, .table] }

    let diagnosis: Moonraftpb_DiagnoseResponse

    func simple(_ output: inout Output, _ style: OutputStyle) { output.text(text(.output)) }

    func text(_ palette: Palette) -> String {
        var lines: [String] = []
        for finding in diagnosis.findings {
            lines.append(finding.headline(palette))
            var details = [
                ("Error:", finding.detail), ("Key:", finding.key.isEmpty ? "" : GoText.quote(Array(finding.key))),
            ]
            details += finding.effects.map { effect in
                (
                    "Effect:",
                    effect.sentences + (["", finding.detail].contains(effect.detail) ? "" : " Error: \(effect.detail)")
                )
            }
            details += [("What to do:", finding.advice), ("Command:", finding.command), ("Runbook:", finding.runbook)]
            lines +=
                details.filter { !$0.1.isEmpty }.map { "    \(palette.paint($0, .faint)) \(Columns.line($1))" } + [""]
        }
        let over = diagnosis.findings.count(where: \.isOver)
        let count = diagnosis.findings.count - over
        let members = diagnosis.members
        let present =
            count == 0
            ? palette.paint(over == 0 ? "No findings." : "No findings now.", .green) : counted(count, "finding") + "."
        let result = over == 0 ? present : "\(present) Over: \(over)."
        lines.append("\(result) Members checked: \(members.count(where: \.problem.isEmpty)) of \(members.count).")
        lines += diagnosis.notes.map { "\(palette.paint("Note:", .faint)) \(Columns.line($0))" }
        if !diagnosis.session.isEmpty {
            lines.append("Nobody can log in without a quorum, so this report names no keys.")
        }
        return lines.map { $0 + "\n" }.joined()
    }

    func table() -> Table {
        Table(
            headings: ["severity", "check", "members", "finding", "command"],
            rows: diagnosis.findings.map {
                [$0.level, $0.check, $0.members.joined(separator: ","), $0.text, $0.command].map(Columns.line)
            })
    }

    func json(_ style: OutputStyle) -> JSONOutput {
        var object = JSONObject()
        object.set("findings", .array(diagnosis.findings.map(\.json)))
        let members = diagnosis.members.map { member -> JSONOutput in
            var object = JSONObject()
            object.set("ID", .id(member.id))
            object.set("name", .string(member.name))
            object.set("version", .string(member.version))
            object.set("error", .string(member.problem))
            return .object(object)
        }
        object.set("members", .array(members))
        object.set("notes", .array(diagnosis.notes.map { .string($0) }))
        return .object(object)
    }
}

extension Moonraftpb_Finding {
    fileprivate var level: String { isOver ? "over" : "\(severity)" }

    /// Where and what.
    fileprivate var sentences: String { (members.isEmpty ? "" : members.joined(separator: ", ") + ": ") + text }

    /// One line: how bad, where and what.
    func headline(_ palette: Palette) -> String {
        let color: Palette.Color = severity == .critical ? .red : severity == .warning ? .yellow : .blue
        return palette.paint(level.uppercased(), color) + " " + Columns.line(sentences)
    }

    var json: JSONOutput {
        var object = JSONObject()
        object.set("check", .string(check))
        object.set("severity", .string("\(severity)"))
        if isOver { object.set("over", .bool(true)) }
        object.set("members", .array(members.map { .string($0) }))
        object.set("text", .string(text))
        if !key.isEmpty { object.set("key", .bytes(key)) }
        if !detail.isEmpty { object.set("detail", .string(detail)) }
        object.set("advice", .string(advice))
        object.set("command", .string(command))
        object.set("runbook", .string(runbook))
        if !effects.isEmpty { object.set("effects", .array(effects.map(\.json))) }
        return .object(object)
    }
}
