// What the Lua runtime knows about providers: other systems that scripts ask by name (docs/plugins/other-systems.md).
//
// A script never blocks. If a response is not known yet, its hook is stopped, the request waits, and the hooks run again.

import MoonraftBase
import MoonraftPluginSinks
import MoonraftText
import Synchronization

/// Gets the responses of one provider of one binding. Any thread may use it, and no method blocks.
package protocol Provider: AnyObject, Sendable {
    /// The result if it needs no call.
    ///
    /// - Parameter isAnonymous: whether the request's caller has not logged in.
    func cachedResult(of request: ProviderRequest, isAnonymous: Bool) -> ProviderResult?

    /// Begins a call, or joins an equal one. The call may have finished already.
    func call(_ request: ProviderRequest, isAnonymous: Bool) -> ProviderCall
}

/// What a script asks. Requests are equal only if their credentials are.
package struct ProviderRequest: Hashable, Sendable {
    package enum Method: String, Sendable {
        case get = "GET"
        case post = "POST"
    }

    package var method = Method.get
    /// Percent-encoded. It is empty or begins with a slash, and follows the path of the provider's URL.
    package var path = ""
    /// Percent-encoded, without the question mark. It may contain credentials, as may the headers and the body.
    package var query = ""
    /// Sorted by their names, which are in lower case.
    package var headers: [HTTPHeader] = []
    package var body: [UInt8] = []
    /// Whether the script wants the body as a string, and not as a JSON document.
    package var wantsText = false

    package init(path: String = "") { self.path = path }

    package func hasHeader(_ name: String) -> Bool { headers.contains { $0.name == name } }

    package var byteCount: Int {
        headers.reduce(path.utf8.count + query.utf8.count + body.count) {
            $0 + $1.name.utf8.count + $1.value.utf8.count
        }
    }
}

package typealias ProviderResult = Result<ProviderResponse, ProviderFailure>

/// A response that a script gets: a document, or a rejection with a status from 400 to 499.
package struct ProviderResponse: Sendable {
    package let status: Int
    /// The first result of the Lua function, encoded. It is decoded from JSON only once, and not on an event loop.
    package let document: [UInt8]
    /// Until when it may be used for other requests.
    package var expiry = Instant.distantPast

    /// Decides what a complete HTTP response means.
    ///
    /// - Throws: for anything that a policy could mistake for a decision, such as the error page of a proxy.
    package init(status: Int, body: [UInt8], to request: ProviderRequest) throws(ProviderFailure) {
        func failure(_ kind: ProviderFailure.Kind) -> ProviderFailure { ProviderFailure(kind, "HTTP \(status)") }
        self.status = status
        switch status {
        case 200..<300 where request.wantsText: document = LuaEncoder.encode(.string(body))
        case 204: document = LuaEncoder.encode(.null)
        case 200..<300:
            do {
                // `json.null` would be true in the condition of a script that only checks for a document.
                let value = LuaValue(try JSONValue.parse(body))
                document = LuaEncoder.encode(value == .jsonNull ? .null : value)
            } catch {
                throw ProviderFailure(.invalid, "\(error.message) at byte \(error.offset + 1)")
            }
        case 300..<400: throw failure(.redirect)
        // Without a credential from the script, it is the operator's that has been rejected.
        case 401 where !request.hasHeader("authorization"), 407: throw failure(.credentials)
        case 408, 429: throw failure(.throttled)
        case 400..<500: document = LuaEncoder.encode(.null)
        default: throw failure(.serverError)
        }
    }
}

/// Why a script gets no response. It becomes an error of the hook.
package struct ProviderFailure: Error, Sendable, Equatable, CustomStringConvertible {
    /// The raw values appear in metrics and audit records.
    package enum Kind: String, CaseIterable, Sendable {
        case timeout, unreachable, tls, redirect, credentials, throttled, invalid, busy, paused
        case serverError = "server_error"
        case tooLarge = "too_large"

        package var explanation: String {
            switch self {
            case .timeout: "it did not respond within its timeout"
            case .unreachable: "the connection failed"
            case .tls: "the TLS handshake failed"
            case .redirect: "it responded with a redirect, which is not followed"
            case .credentials: "the binding's credentials are unreadable or were rejected"
            case .throttled: "it limits the rate of calls"
            case .invalid: "its response is not JSON"
            case .busy: "too many requests wait for it"
            case .paused: "it is down, so calls are paused"
            case .serverError: "it responded with a server error"
            case .tooLarge: "its response is larger than max_size"
            }
        }
    }

    package let kind: Kind
    /// For the log. It has no part of the request or of the response's body.
    package let detail: String

    package init(_ kind: Kind, _ detail: String = "") {
        self.kind = kind
        self.detail = detail
    }

    package var description: String { kind.explanation + (detail.isEmpty ? "" : " (\(detail))") }
}

/// One call of a provider, for which several requests may wait.
package final class ProviderCall: Sendable {
    private struct Waiter {
        let body: @Sendable () -> Void
    }

    /// From then on, a waiter may finish the call with a timeout.
    package let deadline: Instant
    private let state = Mutex<(result: ProviderResult?, waiters: [Waiter])>((nil, []))

    package init(deadline: Instant) { self.deadline = deadline }

    package convenience init(finishedWith result: ProviderResult) {
        self.init(deadline: .now)
        finish(result)
    }

    /// Nil until it has finished.
    package var result: ProviderResult? { state.withLock { $0.result } }

    /// Only the first result counts.
    package func finish(_ result: ProviderResult) {
        let waiters = state.withLock { state in
            state.result = state.result ?? result
            return exchange(&state.waiters, with: [])
        }
        for waiter in waiters { waiter.body() }
    }

    /// Calls `body` once, on any thread. It must not block.
    package func whenFinished(_ body: @escaping @Sendable () -> Void) {
        let isFinished = state.withLock { state in
            if state.result == nil { state.waiters.append(Waiter(body: body)) }
            return state.result != nil
        }
        if isFinished { body() }
    }
}

/// The calls that the hooks have made for one request.
///
/// When the hooks run again, they get the results from here. So a request makes progress also without a cache, and a failure
/// is not retried.
package final class ProviderCalls: Sendable {
    private struct Entry {
        let provider: any Provider
        let request: ProviderRequest
        let call: ProviderCall
        /// Whether a hook was stopped for the call, and has not come back for its result.
        var isUnread = false
    }

    private struct State {
        var entries: [Entry] = []
        var awaited: ProviderCall?
    }

    /// Enough for one call for each operation of a transaction.
    static let maxCalls = 128
    /// Of the requests and responses that one request keeps.
    static let maxBytes = 16 << 20
    /// A hook that sends the time or a random number never comes back for a result.
    static let maxUnreadCalls = 3
    /// A lock call can last for hours, and must not go on with the first response.
    private static let maxAge = Duration.seconds(60)

    private let state = Mutex(State())

    package init() {}

    /// The call for which a hook was stopped, if any.
    package func takeAwaited() -> ProviderCall? { state.withLock { $0.awaited.take() } }

    /// The call that an earlier run of the hooks has made.
    func earlierCall(_ request: ProviderRequest, of provider: any Provider) -> ProviderCall? {
        state.withLock { state in
            guard let index = state.entries.lastIndex(where: { $0.provider === provider && $0.request == request })
            else { return nil }
            state.entries[index].isUnread = false
            let call = state.entries[index].call
            return Instant.now < call.deadline + Self.maxAge ? call : nil
        }
    }

    /// - Parameter mayDiffer: whether the hook has read the store. Other writes can then change its call between two runs.
    /// - Throws: if the request has reached one of its limits.
    func begin(_ request: ProviderRequest, of provider: any Provider, isAnonymous: Bool, mayDiffer: Bool)
        throws(HostError)
        -> ProviderCall
    {
        if let problem = state.withLock({ Self.problem(after: $0.entries, mayDiffer) }) { throw HostError(problem) }
        let call = provider.call(request, isAnonymous: isAnonymous)
        state.withLock { $0.entries.append(Entry(provider: provider, request: request, call: call)) }
        return call
    }

    func wait(for call: ProviderCall) {
        state.withLock { state in
            state.awaited = call
            if let index = state.entries.lastIndex(where: { $0.call === call }) { state.entries[index].isUnread = true }
        }
    }

    private static func problem(after entries: [Entry], _ mayDiffer: Bool) -> String? {
        if entries.count(where: \.isUnread) >= (mayDiffer ? maxCalls : maxUnreadCalls) {
            return "the call differs each time that the hook runs; it must not contain the time or a random number"
        }
        if entries.count >= maxCalls { return "one request waits for at most \(maxCalls) calls of providers" }
        let bytes = entries.reduce(0) {
            $0 + $1.request.byteCount + ((try? $1.call.result?.get())?.document.count ?? 0)
        }
        return bytes > maxBytes ? "the calls of one request have more than \(maxBytes >> 20) MiB" : nil
    }
}
