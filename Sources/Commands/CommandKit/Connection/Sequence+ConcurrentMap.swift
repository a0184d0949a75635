extension Sequence where Element: Sendable {
    /// Calls `body` for several elements at a time. The results are in no particular order.
    ///
    /// - Parameter maxCalls: with more than the default, the renewal of a short lease can wait behind them until it times out.
    @discardableResult
    package func concurrentMap<Result: Sendable>(
        maxCalls: Int = 32, _ body: @escaping @Sendable (Element) async throws -> Result
    )
        async throws -> [Result]
    {
        try await withThrowingTaskGroup(of: Result.self) { group in
            var results: [Result] = []
            for (index, element) in enumerated() {
                if index >= maxCalls, let result = try await group.next() { results.append(result) }
                group.addTask { try await body(element) }
            }
            return try await group.reduce(into: results) { $0.append($1) }
        }
    }
}
