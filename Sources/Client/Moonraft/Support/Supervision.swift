/// Runs `body` beside a supervisor. If the supervisor throws, the body is cancelled, and the supervisor's error is thrown
/// once the body has ended. Otherwise the result is that of the body.
package func supervise<Output: Sendable>(
    _ body: @escaping @Sendable () async throws -> Output, by supervisor: @escaping @Sendable () async throws -> Void
) async throws -> Output {
    try await withThrowingTaskGroup(of: Output?.self) { group in
        group.addTask { .some(try await body()) }
        group.addTask {
            do {
                try await supervisor()
            } catch {
                // A cancelled body decides itself how it ends.
                if !Task.isCancelled { throw error }
            }
            return nil
        }
        defer { group.cancelAll() }
        for try await case let output? in group { return output }
        throw CancellationError()
    }
}

/// Like ``supervise(_:by:)``, for a body that shares state with its caller.
func superviseInPlace<Output>(
    isolation: isolated (any Actor)? = #isolation, _ body: @escaping () async throws -> Output,
    by supervisor: @escaping @Sendable () async throws -> Void
) async throws -> Output {
    // The child task owns both while its parent waits. A closure of an actor still runs on that actor.
    nonisolated(unsafe) let body = body
    nonisolated(unsafe) var output: Output?
    try await supervise({ output = try await body() }, by: supervisor)
    guard let output else { preconditionFailure("a supervised body has returned without its output") }
    return output
}

/// Runs `work` in a child task while `body` runs in the caller's, and cancels the child afterwards.
package func inBackground<Output>(
    isolation: isolated (any Actor)? = #isolation, _ work: @escaping @Sendable () async -> Void,
    during body: () async throws -> Output
) async throws -> Output {
    // The child ends, and is awaited, when this scope does.
    async let _: Void = work()
    return try await body()
}

/// Runs cleanup that must also happen in a cancelled task.
package func withoutCancellation(_ body: @escaping @Sendable () async -> Void) async {
    await Task(operation: body).value
}
