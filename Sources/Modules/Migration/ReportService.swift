// moonraftpb.Migration/Report: what the link and the policies have found.

import CMoonraftSupport
import MoonraftAPI
import MoonraftBase
import MoonraftMigrationMessages
import MoonraftModuleKit
import MoonraftThreads
import MoonraftWire

struct ReportService: Sendable {
    let member: MemberHandle
    let review: ReviewThread

    func serve(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let _: Moonraftpb_MigrationReportRequest = try decodeMessage(message)
        let now = secondsSince1970()
        let link = Moonraftpb_LinkState(member)
        var report = Moonraftpb_MigrationReport()
        report.header = request.context.generatedHeader()
        if link.time != 0 { report.link = link }
        report.isLinkAlive = link.isAlive(now: now)
        (report.lagRevisions, report.lagSeconds) = link.lag(revision: report.header.revision, now: now)
        report.isReadOnly = member.status.serving == .readOnly
        report.databaseBytes = Int64(clamping: member.status.databaseBytes)
        report.databaseBytesInUse = Int64(clamping: member.status.databaseBytesInUse)
        var process = moonraft_process_statistics()
        if moonraft_process_statistics_read(&process) == 0 {
            report.memoryBytes = Int64(clamping: process.resident_bytes)
        }
        report.keyCount = Int64(member.store.keys.keyCount)

        let policies = member.plugins.map { Judge.plugins(of: $0.holder.current) } ?? []
        let findings = review.findings
        // Between two steps of an import the users may be missing, so the caller could be anybody.
        if let findings, !member.store.keys.isSealed { report.findings = findings }
        report.isJudging =
            review.isCopy && !policies.isEmpty
            && findings.map {
                $0.isEnded || $0.fingerprint != Findings.fingerprint(of: policies) || !$0.nextKey.isEmpty
                    || $0.lastRevision < report.header.revision
            } ?? true
        request.respond(report.encoded)
    }
}
