import Moonraft

extension ClusterChannel.Options {
    /// A migration repeats its calls itself, because it must first find out how far it has come.
    static func once(_ timeout: Duration?) -> Self {
        var options = Self(timeout: timeout)
        options.retries = false
        return options
    }

    /// Makes Moonraft ignore a request that arrives when its link no longer has this run.
    func during(_ run: UInt64?) -> Self {
        var options = self
        if let run { options.headers.append(("moonraft-link-run", "\(run)")) }
        return options
    }
}

extension CallError {
    /// gRPC rejects a request that is far beyond the server's limit, and the server itself one that is just beyond it.
    var isTooLarge: Bool { reason == .messageTooLarge || message.hasSuffix("request is too large") }
}

extension Sequence where Element: Sendable {
    /// Calls `body` for several elements at a time. The results are in no particular order.
    ///
    /// - Parameter maxCalls: with more than the default, the renewal of a short lease can wait behind them until it times out.
    @discardableResult
    func concurrentMap<Result: Sendable>(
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
