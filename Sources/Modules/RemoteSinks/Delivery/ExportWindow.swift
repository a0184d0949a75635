import DequeModule
import MoonraftPluginSinks

/// The oldest records of a backlog, and what has become of each. A pure value.
///
/// A receiver settles records in any order, but a backlog is dropped only from its front. So a settled record stays until
/// all before it are settled too, and a crash can only repeat it.
struct ExportWindow {
    /// No more is read above these limits.
    static let maxRecords = 20_000
    static let maxBytes = 16 << 20
    /// A longer record that is too large for the receiver needs no probe. A few of them fill the backlog of a feed.
    static let maxOrdinaryBytes = 64 << 10
    /// A notice that is still rejected after so many repeats becomes a dead letter, because it holds back its feed's position.
    static let maxNoticeRepeats = 8

    /// A batch, with the numbers of its records.
    struct Attempt {
        fileprivate(set) var batch = ExportBatch()
        fileprivate var numbers: [Int] = []
    }

    /// Records that must be written to the dead letters.
    struct Loss {
        let explanation: String
        fileprivate let reason: GapNotice.Reason
        fileprivate(set) var records = Attempt()

        /// Without notices, which were never in the backlog.
        var count: Int { records.numbers.count }
    }

    private struct Record {
        /// Nil once it is dropped from the backlog, and only its notice is left.
        var line: [UInt8]?
        /// Is sent instead of the line.
        var notice: GapNotice?
        var isSettled = false
    }

    /// Whether the records are changes, whose order matters and whose loss must be marked.
    private let isFeed: Bool
    private var records: Deque<Record> = []
    private var firstNumber = 0
    private var epoch = 0
    private var unsettled = 0
    /// The end of the records that were sent in their turn.
    private var triedEnd = 0
    private var search = RejectionSearch()
    /// A change that was accepted ahead of its turn.
    private var earlyChange: Int?
    /// Notices that the receiver has rejected. That may have been an outage, so they are due again whenever it has
    /// accepted a record.
    private var rejectedNotice: (notice: GapNotice, isDue: Bool, repeats: Int)?
    /// How much of the backlog is here.
    private(set) var bytes = 0
    /// Settle them before the next attempt.
    private(set) var losses: Deque<Loss> = []

    init(isFeed: Bool) { self.isFeed = isFeed }

    private subscript(number: Int) -> Record {
        get { records[number - firstNumber] }
        set { records[number - firstNumber] = newValue }
    }

    private var unsettledNumbers: some Sequence<Int> {
        (firstNumber..<firstNumber + records.count).lazy.filter { !self[$0].isSettled }
    }

    /// Whether the receiver has yet to hear of records that have left the backlog.
    var owesNotice: Bool { records.first?.notice != nil || rejectedNotice != nil || losses.contains { $0.count == 0 } }

    /// Another receiver may judge differently.
    mutating func forgetRejections() { search = RejectionSearch() }

    // MARK: - Sending

    /// Whether more records are needed for a batch of so many lines, or for a probe.
    func needsMore(for lines: Int) -> Bool {
        let wanted = max(lines, RejectionSearch.maxNearProbes, search.probeDistance(among: Self.maxRecords))
        return unsettled <= wanted && records.count < Self.maxRecords && bytes < Self.maxBytes
    }

    /// Adds the next lines of the backlog. Returns false if that was cleared in the meantime.
    mutating func append(_ batch: ExportBatch) -> Bool {
        guard records.isEmpty || batch.epoch == epoch else { return false }
        epoch = batch.epoch
        batch.forEach { records.append(Record(line: Array($0))) }
        unsettled += batch.count
        bytes += batch.bytes.count
        return true
    }

    /// At most so many lines, and so many bytes unless a single line is larger. Nil if nothing waits.
    func nextAttempt(lines: Int, bytes: Int) -> Attempt? {
        var attempt = Attempt()
        if let rejectedNotice, rejectedNotice.isDue {
            attempt.batch.append(line: rejectedNotice.notice.line)
            return attempt
        }
        for number in nextNumbers(lines) {
            // An early change may have to be repeated, and must then precede the later ones.
            if let earlyChange, let first = attempt.numbers.first, first < earlyChange, earlyChange < number { break }
            let line = self[number].notice?.line ?? self[number].line ?? []
            if attempt.batch.count > 0, attempt.batch.bytes.count + line.count + 1 > bytes { break }
            attempt.batch.append(line: line)
            attempt.numbers.append(number)
        }
        return attempt.numbers.isEmpty ? nil : attempt
    }

    private func nextNumbers(_ count: Int) -> [Int] {
        guard search.isProbeDue else { return Array(unsettledNumbers.prefix(count)) }
        if let probe = search.repeatedProbe { return [probe] }
        return Array(unsettledNumbers.dropFirst(search.probeDistance(among: unsettled - 1)).prefix(1))
    }

    // MARK: - Outcomes

    /// - Returns: whether the receiver seems to reject everything.
    mutating func note(_ outcome: ExportOutcome, of attempt: Attempt) -> Bool {
        guard let last = attempt.numbers.last else {
            switch outcome {
            case .received: rejectedNotice = nil
            case .rejected, .tooLarge, .mixed: noticeWasRejectedAgain()
            default: break
            }
            return false
        }
        if !search.isProbeDue { triedEnd = max(triedEnd, last + 1) }
        switch outcome {
        case .received(let count): for number in attempt.numbers.prefix(count) { accept(number) }
        case .mixed(let verdicts, _):
            let pairs = zip(attempt.numbers, verdicts)
            let acceptsRecords = pairs.contains { $1 == .accepted && self[$0].notice == nil }
            for (number, verdict) in pairs {
                if verdict == .accepted { accept(number) }
                if case .rejected(let explanation) = verdict, acceptsRecords { lose(number, .rejected, explanation) }
                if case .abandoned(let explanation) = verdict { abandon(number, explanation) }
            }
        case .rejected where attempt.numbers.count > 1: search.batchWasRejected(through: last)
        case .tooLarge where attempt.numbers.count > 1: break
        case .tooLarge(let explanation) where attempt.batch.bytes.count > Self.maxOrdinaryBytes && !search.isProbeDue:
            lose(last, .rejected, explanation)
        case .rejected(let explanation), .tooLarge(let explanation): return rejectAlone(last, explanation)
        case .failed, .throttled, .unanswered, .busy: break
        }
        return false
    }

    /// Makes losses of the records that were tried. Notices stay until the receiver is back.
    mutating func giveUp(_ explanation: String) {
        forgetRejections()
        if let earlyChange, earlyChange > triedEnd { forgetEarlyChange() } else { earlyChange = nil }
        rejectedNotice?.isDue = false
        for number in Array(unsettledNumbers) where number < triedEnd && self[number].notice == nil {
            lose(number, .undelivered, explanation)
        }
    }

    private mutating func accept(_ number: Int) {
        settle(number)
        guard self[number].notice == nil else { return search.noticeWasAccepted(number) }
        rejectedNotice?.isDue = true
        if search.isProbeDue {
            if earlyChange != number { forgetEarlyChange() }
            if isFeed { earlyChange = number }
        } else if let early = earlyChange.take(), early > number {
            repeatInTurn(early)
        }
        search.wasAccepted(number)
    }

    private mutating func abandon(_ number: Int, _ explanation: String) {
        if search.isProbeDue { _ = search.probeWasRejected(among: unsettled - 1) }
        // A repeated probe was accepted before.
        if !self[number].isSettled { lose(number, .rejected, explanation) }
    }

    private mutating func noticeWasRejectedAgain() {
        guard let (notice, _, repeats) = rejectedNotice.take() else { return }
        if repeats + 1 < Self.maxNoticeRepeats {
            rejectedNotice = (notice, false, repeats + 1)
        } else {
            var loss = Loss(explanation: "the receiver rejects this gap", reason: .rejected)
            loss.records.batch.append(line: notice.line)
            losses.append(loss)
        }
    }

    /// Repeats it if changes before it still wait.
    private mutating func forgetEarlyChange() {
        if let early = earlyChange.take(), unsettledNumbers.contains(where: { $0 < early }) { repeatInTurn(early) }
    }

    /// The receiver's last value of each key must be the newest.
    private mutating func repeatInTurn(_ number: Int) {
        self[number].isSettled = false
        unsettled += 1
    }

    private mutating func rejectAlone(_ number: Int, _ explanation: String) -> Bool {
        if search.isProbeDue { return search.probeWasRejected(among: unsettled - 1) }
        if search.isAtFault(number, isNearEnd: unsettled <= RejectionSearch.maxNearProbes) {
            lose(number, .rejected, explanation)
            return false
        }
        search.oldestWasRejected(number, canProbe: unsettled > 1)
        return !search.isProbeDue
    }

    private mutating func lose(_ number: Int, _ reason: GapNotice.Reason, _ explanation: String) {
        search.recordWasLost()
        if let notice = self[number].notice {
            // The change itself is among the dead letters already.
            if rejectedNotice == nil {
                rejectedNotice = (notice, false, 0)
            } else {
                rejectedNotice?.notice.merge(notice)
            }
            return settle(number)
        }
        guard let line = self[number].line else { preconditionFailure("record \(number) has no line and no notice") }
        if losses.last?.explanation != explanation { losses.append(Loss(explanation: explanation, reason: reason)) }
        losses[losses.count - 1].records.batch.append(line: line)
        losses[losses.count - 1].records.numbers.append(number)
    }

    private mutating func settle(_ number: Int) {
        // A repeated probe is settled already.
        if !self[number].isSettled { unsettled -= 1 }
        self[number].isSettled = true
    }

    // MARK: - Dropping

    /// Call it when the first of ``losses`` is among the dead letters.
    mutating func settleFirstLoss() {
        guard let loss = losses.popFirst() else { return }
        for number in loss.records.numbers {
            if isFeed, let line = self[number].line, let notice = GapNotice(replacing: line, loss.reason) {
                self[number].notice = notice
            } else {
                settle(number)
            }
        }
    }

    /// Removes the lines that the backlog can drop. Their notices are merged, so a long outage leaves only one.
    mutating func release() -> ExportBatch {
        var released = ExportBatch(epoch: epoch)
        var owed: GapNotice?
        while let record = records.first, record.isSettled || record.notice != nil {
            // The notice keeps a number below the probe, which shows the receiver to be up if it rejects the notice.
            if owed != nil, firstNumber == earlyChange { break }
            records.removeFirst()
            firstNumber += 1
            if let line = record.line { released.append(line: line) }
            guard !record.isSettled, let notice = record.notice else { continue }
            unsettled -= 1
            if owed == nil { owed = notice } else { owed?.merge(notice) }
        }
        if let owed {
            records.prepend(Record(notice: owed))
            firstNumber -= 1
            unsettled += 1
        }
        bytes -= released.bytes.count
        return released
    }
}
