import FoundationEssentials
import Glibc
import Logging
import MoonraftAdminWire
import MoonraftBase
import MoonraftDisk
import MoonraftModuleKit
import MoonraftThreads
import MoonraftWire
import Synchronization

/// Keeps the member's events in its data directory, so the next process knows them and how this one has ended.
///
/// Only diagnoses need the file. So it is not synced, a thread of its own writes it, and no error stops the member.
final class EventFile: Sendable {
    enum Ending {
        case shutdown
        case failure(String)
    }

    private static let interval = Duration.seconds(2)
    /// Twice what a full ``AnnotationLog`` of the longest texts in ASCII needs. A larger file counts as damaged.
    private static let maxBytes = 2 << 20

    let annotations = AnnotationLog()
    private let path: String
    private let logger: Logger
    private let endings = Mailbox<Ending>(capacity: 1)
    private let isOpen = Atomic(false)

    /// The member has locked the data directory.
    init(_ member: MemberStatus, logger: Logger) {
        path = member.dataDirectory + "/member/events"
        self.logger = logger
        let last = read()
        annotations.start(
            as: member.id, after: last?.marks ?? [], crash: last?.crash(seenBy: current), at: secondsSince1970())
    }

    /// Begins to write the file.
    func open() {
        isOpen.store(true, ordering: .releasing)
        OwnedThread(name: "events") { [self] in run() }.detach()
    }

    /// Writes the file for the last time. The wait is limited, because the disk may hang. Any thread.
    func close(_ ending: Ending, atMost milliseconds: Int) {
        _ = endings.offer(ending)
        for _ in 0..<milliseconds {
            guard isOpen.load(ordering: .acquiring) else { return }
            usleep(1_000)
        }
    }

    private func read() -> Moonraftpb_SavedEvents? {
        var file = stat()
        guard stat(path, &file) == 0 else { return nil }
        do {
            guard file.st_size <= Self.maxBytes else { throw DiskError(.read, path: path, .system(EFBIG)) }
            return try Moonraftpb_SavedEvents(serializedBytes: [UInt8](Data(contentsOf: URL(filePath: path))))
        } catch {
            logger.warning("the events of earlier runs cannot be read", metadata: ["reason": "\(error)"])
            return nil
        }
    }

    private func run() {
        defer { isOpen.store(false, ordering: .releasing) }
        var saved: Moonraftpb_SavedEvents?
        var isFailing = false
        var ending: [Ending] = []
        while true {
            var events = current
            switch ending.first {
            case .shutdown: events.isShutDown = true
            case .failure(let reason): events.failure = "it failed with \"\(reason)\""
            case nil: break
            }
            do {
                if events != saved { try PosixDisk().replaceFile(path, with: events.encoded, syncing: .nothing) }
                saved = events
                isFailing = false
            } catch {
                if !isFailing { logger.warning("the events cannot be saved", metadata: ["reason": "\(error)"]) }
                isFailing = true
                // The old content would tell the next process of a crash.
                if events.isShutDown { try? PosixDisk().remove(path) }
            }
            guard ending.isEmpty else { return }
            endings.take(into: &ending, deadline: .now + Self.interval)
        }
    }

    private var current: Moonraftpb_SavedEvents {
        .with {
            $0.marks = annotations.all
            $0.bootID = Self.line(after: "", in: "/proc/sys/kernel/random/boot_id") ?? ""
            $0.oomKills = Self.line(after: "oom_kill ", in: "/proc/vmstat").flatMap { UInt64($0) } ?? 0
        }
    }

    /// The rest of the first line with this prefix.
    private static func line(after prefix: String, in path: String) -> String? {
        guard let file = fopen(path, "re") else { return nil }
        defer { fclose(file) }
        var line = [CChar](repeating: 0, count: 128)
        while fgets(&line, Int32(line.count), file) != nil {
            guard strncmp(line, prefix, prefix.utf8.count) == 0 else { continue }
            let bytes = line.dropFirst(prefix.utf8.count).map { UInt8(truncatingIfNeeded: $0) }
            return String(decoding: bytes.prefix { $0 >= UInt8(ascii: " ") }, as: UTF8.self)
        }
        return nil
    }
}
