// Verifies the database in the background, and keeps it in the format that the settings ask for.
//
// Reads find damage only in the records that they need. A record that nobody reads could rot on one member after the
// other, until no good copy is left.

import MoonraftMVCC
import MoonraftReplica
import MoonraftStorage
import Synchronization

/// One thread of low priority that reads the whole file again and again.
final class Scrubber: Sendable {
    private enum Signal: Sendable {
        /// Verify everything now, at full speed.
        case hurry
        /// The same, and post this input if the file is intact. A running pass is completed first.
        case verify(ReplicaInput)
        case pinned(Result<BackendCheck, BackendError>)
        case stop
    }

    /// What only the thread uses.
    private struct Schedule {
        var isHurried = false
        var isStopped = false
        /// What to post after the next whole pass. A later request replaces an earlier one.
        var afterNextPass: ReplicaInput?
        var pinned: Result<BackendCheck, BackendError>?
        /// When a conversion may be requested again, and the wait before that; nil while none is needed.
        var conversion: (next: UInt64, wait: UInt64)?
    }

    private static let second: UInt64 = 1_000_000_000
    private static let stepBytes = 1 << 20
    /// The speed of a pass, unless `corrupt-check-time` needs more.
    private static let bytesPerSecond: UInt64 = 4 << 20
    /// The shortest time from one pass to the next, unless `corrupt-check-time` is set.
    private static let defaultInterval = 10 * second
    /// The wait before a conversion is requested again, for example after a failure on a full disk, doubles up to this.
    private static let maxConversionWait = 300 * second

    private let backend: BackendThread
    private let replica: Mailbox<ReplicaInput>
    private let interval: UInt64?
    private let signals = Mailbox<Signal>(capacity: 4)
    private let thread = Mutex<OwnedThread?>(nil)

    /// - Parameter interval: every record is verified once in this time, in nanoseconds; nil for a constant low rate.
    init(_ backend: BackendThread, replica: Mailbox<ReplicaInput>, interval: UInt64?) {
        self.backend = backend
        self.replica = replica
        self.interval = interval
    }

    func start() {
        thread.withLock { $0 = OwnedThread(name: "scrub", nice: OwnedThread.bulkNice) { [self] in run() } }
    }

    /// Verifies the file at once, because something suggests that it is damaged. Any thread.
    func hurry() { _ = signals.offer(.hurry) }

    /// Verifies the file at once, and gives `input` to the replica if it is intact. Any thread.
    func verify(thenPost input: ReplicaInput) { _ = signals.offer(.verify(input)) }

    /// Call it before the backend thread stops.
    func stop() {
        signals.post(.stop)
        thread.withLock { $0 }?.join()
    }

    private func run() {
        var schedule = Schedule()
        var begun = monotonicNanoseconds()
        while wait(until: begun &+ (interval ?? Self.defaultInterval), &schedule) {
            begun = monotonicNanoseconds()
            pass(&schedule)
        }
    }

    private func pass(_ schedule: inout Schedule) {
        let status = backend.status
        var scrub = BackendScrub()
        var isIntact = true
        var isHurried = false
        var onSuccess: ReplicaInput?
        // A request that has arrived during this pass needs one of its own.
        defer { if schedule.afterNextPass != nil { schedule.isHurried = true } }
        while !scrub.isFinished {
            if schedule.isHurried, !isHurried {
                scrub = BackendScrub()
                isHurried = true
                isIntact = true
                onSuccess = schedule.afterNextPass.take()
            }
            schedule.isHurried = false
            if status.serving == .repairing { return }
            let start = monotonicNanoseconds()
            let before = scrub.byteCount
            do throws(BackendError) {
                guard let check = try pin(&schedule) else { return }
                let damaged = try scrub.step(check, maxBytes: Self.stepBytes)
                if !damaged.isEmpty { replica.post(.damaged(.records(damaged.map(Revision.init)))) }
                isIntact = isIntact && damaged.isEmpty
            } catch {
                if error.isDamage { replica.post(.damaged(.file("\(error)"))) }
                return
            }
            let bytes = scrub.byteCount &- min(before, scrub.byteCount)
            status.scrubbedBytes.wrappingAdd(bytes, ordering: .relaxed)
            let pause = isHurried || scrub.isFinished ? 0 : time(for: bytes)
            guard wait(until: start &+ pause, &schedule) else { return }
        }
        status.scrubs.wrappingAdd(1, ordering: .relaxed)
        guard isIntact else { return }
        replica.post(.scrubbed)
        if let onSuccess { replica.post(onSuccess) }
    }

    /// How long the verification of this many bytes may take, in nanoseconds.
    private func time(for bytes: UInt64) -> UInt64 {
        let slow = Double(bytes) / Double(Self.bytesPerSecond) * Double(Self.second)
        guard let interval else { return UInt64(slow) }
        let share = Double(bytes) / Double(max(1, backend.status.backendBytes.load(ordering: .relaxed)))
        return UInt64(min(slow, min(share, 1) * Double(interval) / 2))
    }

    /// Pins the last commit, which only the backend thread can do. Nil after a stop.
    private func pin(_ schedule: inout Schedule) throws(BackendError) -> BackendCheck? {
        backend.performWithoutLimit { [signals] backend in
            signals.post(.pinned(Result { () throws(BackendError) in try BackendCheck(backend) }))
        }
        while schedule.pinned == nil, !schedule.isStopped {
            receive(until: monotonicNanoseconds() &+ Self.second, &schedule)
        }
        return try schedule.pinned.take()?.get()
    }

    /// Waits until the deadline or a call of `hurry`. Returns false after a stop.
    private func wait(until deadline: UInt64, _ schedule: inout Schedule) -> Bool {
        repeat {
            convertIfDue(&schedule)
            receive(until: min(deadline, monotonicNanoseconds() &+ Self.second / 2), &schedule)
        } while !schedule.isStopped && !schedule.isHurried && monotonicNanoseconds() < deadline
        return !schedule.isStopped
    }

    private func receive(until deadline: UInt64, _ schedule: inout Schedule) {
        if schedule.isStopped { return }
        var batch: [Signal] = []
        signals.take(into: &batch, deadline: deadline)
        for signal in batch {
            switch signal {
            case .hurry: schedule.isHurried = true
            case .verify(let input):
                schedule.isHurried = true
                schedule.afterNextPass = input
            case .pinned(let check): schedule.pinned = check
            case .stop: schedule.isStopped = true
            }
        }
    }

    /// A defragmentation writes the new file in the wanted format.
    private func convertIfDue(_ schedule: inout Schedule) {
        guard backend.wantsChecksums != backend.backend.hasChecksums else { return schedule.conversion = nil }
        let now = monotonicNanoseconds()
        guard now >= schedule.conversion?.next ?? 0, !backend.status.isDefragmenting.load(ordering: .relaxed),
            !backend.status.isDamaged.load(ordering: .relaxed), replica.offer(.defragment(ConversionWaiter()))
        else { return }
        let wait = min(2 * (schedule.conversion?.wait ?? Self.second), Self.maxConversionWait)
        schedule.conversion = (now &+ wait, wait)
    }
}

/// Nobody waits for a conversion. The log reports how it has ended.
private final class ConversionWaiter: ResponseWaiter {
    let loopIndex = 0

    func replicaResponded(_ response: ReplicaResponse) {}
}
