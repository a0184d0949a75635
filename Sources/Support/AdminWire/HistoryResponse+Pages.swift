extension Moonraftpb_HistoryResponse {
    /// Says where the next page begins.
    package mutating func continues(before revision: Int64, sub: Int64) {
        more = true
        isCompacted = false
        nextBefore = revision
        nextBeforeSub = sub
    }

    /// Leaves the older versions to the next page.
    package mutating func keepNewest(_ count: Int) {
        guard versions.count > count else { return }
        versions.removeLast(versions.count - count)
        if let last = versions.last { continues(before: last.revision, sub: last.sub) }
    }
}

extension Moonraftpb_HistoryRequest {
    /// The request for the page after a response that has more.
    package func following(_ response: Moonraftpb_HistoryResponse) -> Self {
        var next = self
        next.before = response.nextBefore
        next.beforeSub = response.nextBeforeSub
        return next
    }
}
