#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// A plugin of Moonraft rejected the request, which had no effect.
///
/// An `authz` hook does not reveal its reason, so its denial is a ``MoonraftError`` with the code `permissionDenied`.
public struct PolicyRejection: Error, Sendable, Hashable, CustomStringConvertible {
    /// The id of the plugin's binding.
    public let plugin: String
    /// The plugin's own text.
    public let message: String
    /// The id with which `moonraft audit query` finds the request; nil unless a plugin audits it.
    public let requestID: String?
    /// The status that the plugin chose.
    public let status: StatusCode

    /// Makes a rejection, for example for a fake ``KeyValueStore``.
    public init(plugin: String, message: String, status: StatusCode = .permissionDenied, requestID: String? = nil) {
        self.plugin = plugin
        self.message = message
        self.requestID = requestID
        self.status = status
    }

    /// - Parameter text: the message of the status, which repeats the plugin and the request id for other clients.
    init(_ text: String, plugin: String, status: StatusCode, requestID: String?) {
        let own = text.trimmingPrefix("plugin \(plugin): ")
        let suffix = requestID.map { " [id \($0)]" } ?? ""
        let message = String(own.dropLast(own.hasSuffix(suffix) ? suffix.count : 0))
        self.init(plugin: plugin, message: message, status: status, requestID: requestID)
    }

    /// The text that other clients show.
    public var description: String {
        "plugin \(plugin): \(message)" + (requestID.map { " [id \($0)]" } ?? "")
    }
}

extension PolicyRejection: LocalizedError {
    /// The same as the description.
    public var errorDescription: String? { description }
}
