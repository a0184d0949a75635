/// The state to which a restore or an undo returns.
package enum RestorePoint: Equatable, Sendable {
    case newest
    /// The state just after this revision.
    case revision(Int64)
    /// The state at the beginning of this second since 1970.
    case time(Int64)

    /// For the help of commands.
    package static let forms =
        "A revision such as r1234, an age such as '10m ago', or a time such as '2026-01-31 10:30:15', in UTC unless it has an offset."

    /// Reads `newest`, a revision with or without `r`, or a ``PastTime``.
    ///
    /// - Parameter now: seconds since 1970.
    package init?(_ text: String, now: Double) {
        if text == "newest" {
            self = .newest
        } else if let revision = Int64(text.dropFirst(text.hasPrefix("r") ? 1 : 0)), revision > 0 {
            self = .revision(revision)
        } else if let time = PastTime.parse(text, now: now).flatMap(Timestamp.parse), time >= 1 {
            self = .time(Int64(time))
        } else {
            return nil
        }
    }
}

extension RestorePoint: CustomStringConvertible {
    /// What ``init(_:now:)`` reads at any time.
    package var description: String {
        switch self {
        case .newest: "newest"
        case .revision(let revision): "r\(revision)"
        case .time(let second): (Timestamp.rfc3339(Double(second)) ?? "").prefix(19) + "Z"
        }
    }
}
