/// The size up to which events are handled at once. It never excludes a single event.
package struct BatchLimit: Sendable {
    package static let unlimited = BatchLimit(maxEvents: .max, maxBytes: .max, countsPreviousValues: false)

    let maxEvents: Int
    let maxBytes: Int
    /// Whether the previous values of the events count towards `maxBytes`.
    let countsPreviousValues: Bool

    package init(maxEvents: Int, maxBytes: Int, countsPreviousValues: Bool) {
        self.maxEvents = maxEvents
        self.maxBytes = maxBytes
        self.countsPreviousValues = countsPreviousValues
    }

    package func allows(_ batch: EventBatch) -> Bool {
        allows(events: batch.events.count, bytes: batch.bytes.count, previousBytes: batch.previousBytes)
    }

    func allows(events: Int, bytes: Int, previousBytes: Int) -> Bool {
        events <= 1 || (events <= maxEvents && bytes &+ (countsPreviousValues ? previousBytes : 0) <= maxBytes)
    }
}
