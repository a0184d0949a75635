import MoonraftRPC

/// A method of a module with its handler. Handlers run on the event loop of their call, and must not block.
package struct MethodRoute: Sendable {
    package let method: Method
    let kind: @Sendable (RequestPath) -> MethodKind

    /// `serve` gets the requests of those who may call the method. It ends each one, or throws an `RPCStatus`.
    /// Unless the method is for administrators, plugins see a request only if `serve` passes it to `Request.admit`.
    package static func unary(
        _ method: Method, _ serve: @escaping @Sendable (Request, UnsafeRawBufferPointer) throws -> Void
    ) -> MethodRoute {
        MethodRoute(method: method) { method.isAdministrative ? $0.administrative(serve) : $0.unary(serve) }
    }

    /// The handler must pass each message to ``RequestPath/admit(_:_:_:checks:then:)``, which checks the caller.
    package static func stream(
        _ method: Method, _ make: @escaping @Sendable (RequestPath) -> any CallHandler
    ) -> MethodRoute {
        MethodRoute(method: method) { path in path.handled { _ in make(path) } }
    }
}

/// Something that adds to the API.
package protocol APIExtension: StatusSource {
    var routes: [MethodRoute] { get }
    var pages: [PageDirectory] { get }
    /// Called on each event loop before it serves, to observe its calls.
    func attach(to loop: LoopContext)
}

extension APIExtension {
    package var routes: [MethodRoute] { [] }
    package var pages: [PageDirectory] { [] }
    package func attach(to loop: LoopContext) {}
}
