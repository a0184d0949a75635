// Which checks each kind of request passes. Users and roles decide first, then the plugins.

import MoonraftBase
import MoonraftRPC

extension [AdmissionCheck] {
    /// A unary request before its service decodes it.
    fileprivate static let unary: Self = [.decodingCost, .plugins, .call, .user]
    /// The same for a method that no hook evaluates. It is served while the plugins fail to load.
    fileprivate static let unaryWithoutHooks: Self = [.decodingCost, .call, .user]
    /// The same for a message that is too long for a write. Only a transaction that reads gets beyond `size`.
    fileprivate static let oversized: Self = [.decodingCost, .size, .plugins, .call, .user]
    /// A unary request after its service has decoded it, or one that the service has made from it. Its own method may be one
    /// that is served while the plugins fail to load.
    package static let decoded: Self = [.plugins, .permissions] + AdmissionCheck.hooks + [.permissions]
    /// A message of a stream, or a request for an ``OriginalClient``.
    package static let message: Self = [.plugins, .user] + AdmissionCheck.hooks + [.permissions]
}

extension RequestPath {
    package typealias Serve = (Request, UnsafeRawBufferPointer) throws -> Void

    /// A method with one request and one response. If `serve` throws, the request ends with that error, and the audit
    /// plugins see it as rejected before any hook. So `serve` itself may throw only before it calls the plugins.
    func unary(_ serve: @escaping Serve) -> MethodKind {
        let completion: Admission.Completion = { [self] request, rejection, message in
            if let rejection { return request.reject(rejection) }
            do { try serve(request, message) } catch { reject(request, RPCStatus(error), message) }
        }
        let begin: UnaryHandler = { [self] call, message in
            let method = Method(call)
            let mayBeCostly = message.count > DecodingCost.alwaysLowBytes && requiresLogin
            let cost = mayBeCostly ? DecodingCost(message, of: method) : .low
            let checks: [AdmissionCheck] =
                if context.isOversized(method, message) {
                    .oversized
                } else {
                    method.pluginKind == nil ? .unaryWithoutHooks : .unary
                }
            Admission(Request(call, self), method, checks, cost: cost).run(message, then: completion)
        }
        return .unary { [self] call, message in whenScheduled(call, Method(call), message, begin) }
    }

    /// A unary method that only administrators may call. It is audited, although no hook evaluates it.
    ///
    /// - Parameter auditsItself: whether `serve` writes the record of an admitted call.
    func administrative(auditsItself: Bool = false, _ serve: @escaping Serve) -> MethodKind {
        unary { [self] request, message in
            let method = Method(request.call)
            request.admit(method, message, checks: [.administrator]) { [self] request, message in
                var request = request
                request.call.trustConnection()
                if !auditsItself {
                    request.trail = gate?.trail(request.call, method, message, request.user, asksPlugins: true)
                }
                do { try serve(request, message) } catch { request.reject(RPCStatus(error)) }
            }
        }
    }

    /// Whether a request must be authorized by users and roles.
    func needsUser(_ method: Method) -> Bool { access.needsUser(method) }

    /// Whether the messages of a stream need an admission.
    func needsAdmission(_ method: Method) -> Bool { needsUser(method) || gate?.selects(method) == true }

    /// Whether users or plugins decide about a watch of these keys.
    func needsAdmission(toWatch key: [UInt8], _ rangeEnd: [UInt8]) -> Bool {
        needsUser(.watch)
            || key.withUnsafeBytes { key in rangeEnd.withUnsafeBytes { gate?.selects(.watch, key, $0) == true } }
    }

    /// Runs admission for one message of a stream.
    package func admit(
        _ call: ServerCall, _ method: Method, _ message: UnsafeRawBufferPointer, checks: [AdmissionCheck] = .message,
        then completion: @escaping Admission.Completion
    ) {
        Admission(Request(call, self), method, checks).run(message, then: completion)
    }

    /// Serves a unary request from its beginning, as soon as this member has loaded the active plugin set.
    func serveAgain(_ call: ServerCall, _ message: UnsafeRawBufferPointer) {
        let method = Method(call)
        guard case .unary(let handler) = handlers[method] else {
            preconditionFailure("\(method) is not unary, so it cannot be served again")
        }
        Request(call, self).admit(method, message, checks: [.plugins]) { _, message in handler(call, message) }
    }
}

extension Request {
    /// Runs the plugins that are bound to the method, then calls `body` with the message, which they may have changed.
    /// `body` runs at once unless a check must wait. A rejection or an error of `body` ends the request.
    package func admit(
        _ method: Method, _ message: UnsafeRawBufferPointer, checks: [AdmissionCheck] = .decoded,
        _ body: @escaping RequestPath.Serve
    ) {
        Admission(self, method, checks).run(message) { request, rejection, message in
            if let rejection { return request.reject(rejection) }
            do { try body(request, message) } catch { request.reject(RPCStatus(error)) }
        }
    }
}
