// moonraftpb.Settings. A change has the two steps of an activation of plugins: every member that can be reached checks it, and
// then one log entry makes it current. A member that was down finds it in its state. The check prepares nothing, so it is a
// query between members, and leaves no state behind if it is interrupted.

import MoonraftAPI
import MoonraftAPIOptions
import MoonraftBase
import MoonraftModuleKit
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftReplicatedSettingsMessages
import MoonraftSettings
import MoonraftStateMachine
import MoonraftThreads
import MoonraftWire
import SwiftProtobuf

struct SettingsService {
    private typealias Query = MemberQuery<Moonraftpb_SettingsRequest, Moonraftpb_MemberSettings>

    /// It fits into a query to another member.
    private static let maxRequestBytes = 32 << 10
    private static let show = Query("settings show")
    private static let diff = Query("settings diff")
    private static let check = Query("settings check")

    /// A version that may follow the current one, and the request with which the members check it.
    private struct Draft {
        let history: SettingsHistory
        var next = SettingsVersion()
        var wanted: Moonraftpb_SettingsRequest

        var current: SettingsVersion { history.current }
    }

    let member: MemberHandle

    private var stored: SettingsHistory { SettingsHistory(member.records.all) }

    var queries: [QueryHandler] {
        let settings = SettingsReview(member: member)
        let late = "its files or the archive of backups cannot be read in time"
        return [
            Self.show.handler(ifLate: late) { _ in settings.show() },
            Self.diff.handler(ifLate: late) { settings.review($0, mayWrite: false) },
            Self.check.handler(ifLate: late) { settings.review($0, mayWrite: true) },
        ]
    }

    func show(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        _ = try Self.decode(message)
        ask(Self.show, .init(), for: request) { members in respond(to: request) { $0.members = members } }
    }

    func history(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        _ = try Self.decode(message)
        request.whenReadable(serializable: false) {
            respond(to: request) { $0.versions = stored.versions.map(\.onTheWire) }
        }
    }

    func diff(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let wanted = try Self.decode(message)
        request.whenReadable(serializable: false) {
            let draft = try makeDraft(wanted, by: request)
            ask(Self.diff, draft.wanted, for: request) { members in respond(to: request) { $0.members = members } }
        }
    }

    func apply(_ request: Request, _ message: UnsafeRawBufferPointer) throws {
        let wanted = try Self.decode(message)
        request.whenReadable(serializable: false) {
            let draft = try makeDraft(wanted, by: request)
            guard wanted.rollback || !draft.next.values.isEmpty else {
                throw RPCStatus(
                    .invalidArgument,
                    "moonraft: the file has no replicated setting; to return to the members' own files, use "
                        + "`moonctl config rollback 0`")
            }
            ask(Self.check, draft.wanted, for: request) { conclude(draft, checkedBy: $0, request) }
        }
    }

    private static func decode(_ message: UnsafeRawBufferPointer) throws -> Moonraftpb_SettingsRequest {
        guard message.count <= maxRequestBytes else { throw RPCStatus.requestTooLarge }
        return try decodeMessage(message)
    }

    private func makeDraft(_ wanted: Moonraftpb_SettingsRequest, by request: Request) throws -> Draft {
        let history = stored
        var draft = Draft(history: history, wanted: wanted)
        draft.next.number = draft.current.number &+ 1
        draft.next.previous = draft.current.number
        draft.next.time = secondsSince1970()
        draft.next.author = request.author
        draft.next.message = wanted.message
        if wanted.rollback {
            guard let target = history[wanted.hasVersion ? wanted.version : draft.current.previous] else {
                throw RPCStatus(.notFound, "moonraft: there is no such version; `moonctl config history` lists them")
            }
            // A second rollback goes further back, instead of undoing the first.
            draft.next.previous = target.previous
            draft.next.message =
                "rollback to version \(target.number)" + (wanted.message.isEmpty ? "" : ": \(wanted.message)")
            draft.wanted.values = target.values.map { key, value in
                .with {
                    $0.key = key
                    $0.value = value
                    $0.source = "version \(target.number)"
                }
            }
        }
        do {
            draft.next.values = try SettingsReview(member: member).replicatedValues(of: draft.wanted)
        } catch {
            throw RPCStatus(.invalidArgument, "moonraft: \(error)")
        }
        return draft
    }

    private func conclude(_ draft: Draft, checkedBy members: [Moonraftpb_MemberSettings], _ request: Request) {
        if let member = members.first(where: { !$0.problems.isEmpty }) {
            let reasons = member.problems.joined(separator: "; ")
            return request.reject(
                RPCStatus(.failedPrecondition, "moonraft: \(member.name) rejects the settings: \(reasons)"))
        }
        guard draft.next.values != draft.current.values || draft.history.record.isRestored else {
            return respond(to: request) { $0.members = members }
        }
        // Only now is it certain that no value is a secret key in the place of a public one.
        let keys = Set(draft.current.values.keys).union(draft.next.values.keys).sorted()
        let changes = keys.filter { draft.current.values[$0] != draft.next.values[$0] }
            .map { "\($0): \(draft.current.values[$0] ?? "unset") -> \(draft.next.values[$0] ?? "unset")" }
        request.trail?.describe(
            "version \(draft.next.number)",
            [
                ("changes", .string(changes.joined(separator: "; "))), ("message", .string(draft.next.message)),
                ("forced", .boolean(draft.wanted.force)),
            ])
        let response = Moonraftpb_SettingsResponse.with {
            $0.members = members
            $0.versions = [draft.next.onTheWire]
        }
        draft.history.appending(draft.next, maxRequestBytes: request.context.options.maxRequestBytes)
            .withUnsafeBytes { request.propose(.record, $0, response: response.encoded) }
    }

    private func ask(
        _ query: Query, _ question: Moonraftpb_SettingsRequest, for request: Request,
        _ body: @escaping ([Moonraftpb_MemberSettings]) -> Void
    ) {
        member.ask(query, question, for: request) { responses in
            let members = responses.map { response in
                var member = response.value ?? Moonraftpb_MemberSettings()
                member.name = response.name
                if !response.responds {
                    member.absence = response.problem
                } else if !response.problem.isEmpty {
                    member.problems.append(response.problem)
                }
                return member
            }
            body(members.sorted { $0.name < $1.name })
        }
    }

    private func respond(to request: Request, _ fill: (inout Moonraftpb_SettingsResponse) -> Void) {
        var response = Moonraftpb_SettingsResponse.with(fill)
        response.header = request.context.generatedHeader()
        request.respond(response.encoded)
    }
}

extension SettingsVersion {
    fileprivate var onTheWire: Moonraftpb_SettingsVersion {
        .with {
            $0.number = number
            $0.time = time
            $0.author = author
            $0.message = message
            $0.values = values
        }
    }
}

typealias SettingsVersion = Stored_SettingsHistory.Version

/// The last versions of the cluster's settings. They are one named record, so a version can only follow the one against which
/// the members have checked it.
struct SettingsHistory {
    static let maxVersions = 20
    /// Leaves room for the name and the version of the record.
    private static let recordOverheadBytes = 64

    let record: NamedRecord
    /// Oldest first.
    let versions: [SettingsVersion]

    init(_ records: NamedRecords) {
        record = records["settings"]
        versions = (try? Stored_SettingsHistory(serializedBytes: record.value))?.versions ?? []
    }

    var current: SettingsVersion { versions.last ?? SettingsVersion() }

    /// Nil if the version is not kept.
    subscript(number: UInt64) -> SettingsVersion? {
        number == 0 ? SettingsVersion() : versions.first { $0.number == number }
    }

    /// The body of the command that makes a version current. It drops the oldest ones that do not fit into a request.
    func appending(_ version: SettingsVersion, maxRequestBytes: Int) -> [UInt8] {
        let maxBytes = min(maxRequestBytes, NamedRecords.maxCommandBytes) - Self.recordOverheadBytes
        var next = Stored_SettingsHistory.with { $0.versions = versions.suffix(Self.maxVersions - 1) + [version] }
        while next.versions.count > 1, next.encoded.count > maxBytes { next.versions.removeFirst() }
        return record.replacement(by: next.encoded)
    }
}
