import Synchronization

/// Work that must not delay the changes that a link forwards. Its owner asks for the result now and then. The work is
/// cancelled when the owner drops it.
final class BackgroundJob<Value: Sendable> {
    private final class Outcome: Sendable {
        let result = Mutex<Result<Value, any Error>?>(nil)
    }

    private let outcome = Outcome()
    private let task: Task<Void, Never>

    init(_ work: @escaping @Sendable () async throws -> Value) {
        task = Task { [outcome] in
            let result: Result<Value, any Error>
            do { result = .success(try await work()) } catch { result = .failure(error) }
            outcome.result.withLock { $0 = result }
        }
    }

    deinit { task.cancel() }

    /// Nil while the work goes on.
    var value: Value? {
        get throws { try outcome.result.withLock { $0 }?.get() }
    }

    /// The work is cancelled with the task that waits.
    func wait() async {
        await withTaskCancellationHandler { [task] in
            await task.value
        } onCancel: { [task] in
            task.cancel()
        }
    }
}
