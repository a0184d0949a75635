/// The first error found in a data file.
package struct BackendFileError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The page, bucket or key, as far as it is known.
    package let place: String
    package let reason: String

    package init(_ place: String, _ reason: String) {
        self.place = place
        self.reason = reason
    }

    package var description: String { "\(place): \(reason)" }
}
