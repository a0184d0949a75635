import Glibc
import Testing

/// Waits for work of another thread. The limit is only there to end a test that fails.
func waitFor(sourceLocation: SourceLocation = #_sourceLocation, _ isDone: () throws -> Bool) throws {
    let deadline = ContinuousClock.now + .seconds(60)
    while try !isDone() {
        try #require(ContinuousClock.now < deadline, "it never happened", sourceLocation: sourceLocation)
        usleep(1_000)
    }
}
