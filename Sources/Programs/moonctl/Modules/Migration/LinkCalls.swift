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
