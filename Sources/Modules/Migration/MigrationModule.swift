import Logging
import MoonraftAPI
import MoonraftBase
import MoonraftMetrics
import MoonraftMigrationMessages
import MoonraftModuleKit
import MoonraftSettings
import MoonraftStateMachine
import MoonraftThreads

extension Method {
    /// Its message is the command (StateMachine/Import/ImportStep.swift).
    package static let importData = Method(
        MethodDefinition(
            "moonraftpb.Migration", "Import", callers: .root, traits: [.isOrdinaryLoad, .isServedWithoutData],
            auditKind: .importData, command: .importData))
    package static let link = Method(
        MethodDefinition(
            "moonraftpb.Migration", "Link", callers: .root, traits: .isServedWithoutData, auditKind: .importData,
            subject: .text("link")))
    package static let migrationReport = Method(
        MethodDefinition(
            "moonraftpb.Migration", "Report", traits: [.isServedWithoutData, .isServedWithoutLeader],
            subject: .text("migration report")))
}

/// Takes over the data of etcd: from a running cluster, or from the data directory of a stopped member.
package final class MigrationModule: Module {
    package static var settings: [any SettingsSection] { [MigrationSection()] }
    package static let checks = [Topic.link]

    package static func prepareData(_ settings: LoadedConfiguration, _ logger: Logger) throws {
        let configuration = settings.configuration
        let own = configuration[MigrationSection()]
        let outcome = try InPlaceImport(StorageOptions(configuration))
            .run(log: own.etcdLogDirectory, isRequested: own.importsEtcdData) {
                logger.info(
                    "importing a data directory of etcd", metadata: ["data": "\(configuration.member.dataDirectory)"])
            }
        guard let outcome else { return }
        logger.info(
            "imported a data directory of etcd; the original is no longer used",
            metadata: [
                "original": "\(outcome.original)", "revision": "\(outcome.revision)", "keys": "\(outcome.totalKeys)",
                "later-entries": "\(outcome.laterEntries)",
            ])
    }

    private let member: MemberHandle
    private let review: ReviewThread

    package init(_ member: MemberHandle) {
        self.member = member
        review = ReviewThread(member)
    }

    package func start() { review.start() }
    package func stop() { review.stop() }

    package var routes: [MethodRoute] {
        [
            .unary(.importData, importStep), .unary(.link, LinkService(member: member).serve),
            .unary(.migrationReport, ReportService(member: member, review: review).serve),
        ]
    }

    package func writeMetrics(to out: inout Exposition) {
        Moonraftpb_LinkState(member)
            .writeMetrics(to: &out, revision: member.store.keys.currentRevision, now: secondsSince1970())
    }

    /// Plugins evaluate it like a snapshot: a user who may export all data may also import it. They do not see the
    /// data, because a cluster's policies apply to new writes.
    private func importStep(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let step = [UInt8](message)
        let decoded = try ImportStep(message)
        let action = decoded.action
        let source = decoded.source
        request.admit(.snapshot, UnsafeRawBufferPointer(start: nil, count: 0)) { [member] request, _ in
            request.trail?.describe(
                "\(action)", [("source_cluster", .id(source)), ("bytes", .integer(Int64(step.count)))])
            func propose() { step.withUnsafeBytes { request.propose(.importData, $0) } }
            guard let run = request.linkRun else { return propose() }
            request.whenReadable(serializable: false) {
                guard Moonraftpb_LinkState(member).run == run else { throw RPCStatus(ApplyError.importTakenOver) }
                propose()
            }
        }
    }
}

struct MigrationSection: ResolvingSection {
    let importsEtcdData = Setting.boolean(
        "member.import-etcd-data", flag: "import-etcd-data",
        """
        Imports the data directory in place if it belongs to a stopped etcd, and keeps etcd's files in member.etcd. \
        A directory that etcdutl has just restored needs no such request.
        """
    ).belonging(to: .member, .startOnly)
    let etcdLogDirectory = Setting.string(
        "member.etcd-wal-dir", flag: "wal-dir",
        """
        Where an import finds etcd's write-ahead log, if it is not in the data directory. The node's own log is \
        always in the data directory.
        """
    ).belonging(to: .member, .startOnly)

    func resolve(_ loaded: inout LoadedConfiguration) {
        guard !loaded.configuration[self].etcdLogDirectory.isEmpty else { return }
        loaded.warnings.append("--wal-dir is only read by an import: the write-ahead log stays in the data directory")
    }
}
