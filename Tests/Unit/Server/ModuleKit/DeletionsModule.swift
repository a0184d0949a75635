import MoonraftAPI
import MoonraftMetrics
import MoonraftModuleKit
import MoonraftSettings
import MoonraftWire
import SwiftProtobuf
import Synchronization

private struct DeletionsSection: SettingsSection {
    var summary: String { "Counts deleted keys." }

    let prefix = Setting.string("deletions.prefix", "Only the keys below this prefix are counted.")
}

extension Method {
    /// Only administrators may call it, unless the definition names other `callers`.
    package static let countDeletions = Method(
        MethodDefinition(
            "example.Deletions", "Count", subject: .text("count deletions"),
            json: ("deletions/count", Google_Protobuf_Empty.self, Google_Protobuf_Int64Value.self)))
}

package final class DeletionsModule: Module {
    package static let settings: [any SettingsSection] = [DeletionsSection()]

    private let count = Atomic<Int64>(0)

    package init(_ member: MemberHandle) {
        let prefix = member.settings.configuration[DeletionsSection()].prefix
        member.subscribe(as: "deletions", includesData: true) { [self] delivery in
            if delivery.hasOverflowed { member.logger.warning("some deleted keys were not counted") }
            for case .revision(let batch) in delivery.events {
                let deleted = batch.events.count { $0.isDelete && batch.bytes[$0.key].starts(with: prefix.utf8) }
                count.add(Int64(deleted), ordering: .relaxed)
            }
        }
    }

    package var routes: [MethodRoute] {
        [
            .unary(.countDeletions) { [self] request, _ in
                request.respond(Google_Protobuf_Int64Value(count.load(ordering: .relaxed)).encoded)
            }
        ]
    }

    package func writeMetrics(to out: inout Exposition) {
        out.write(.counter("example_deletions_total", "Keys that were deleted."), count.load(ordering: .relaxed))
    }
}
