import Glibc
import Moonraft
import MoonraftBase

/// The exit codes. The numbers are etcdctl's (pkg/cobrautl/error.go).
package enum ExitStatus: Int32, Sendable {
    case error = 1
    case badConnection = 2
    /// The input of `txn` is invalid.
    case invalidInput = 3
    /// The flag exists, but its value is not supported.
    case badFeature = 4
    /// The server ended a watch.
    case interrupted = 5
    case inputOutput = 6
    case badArguments = 128
}

/// Why a command failed. If there is a message, `Error: message` is printed on standard error.
package struct CommandError: Error, Sendable, CustomStringConvertible {
    package let code: ExitStatus
    package let message: String?
    /// Another line that says what to do.
    package var hint: String?
    /// The library's code for a call that has failed.
    package var cause: MoonraftError.Code?
    /// gRPC's code for such a call.
    package var status: StatusCode?

    package init(
        _ code: ExitStatus, _ message: String?, hint: String? = nil, cause: MoonraftError.Code? = nil,
        status: StatusCode? = nil
    ) {
        self.code = code
        self.message = message
        self.hint = hint
        self.cause = cause
        self.status = status
    }

    package init(_ error: CallError, of method: Method) {
        self.init(
            .error, error.clientText, hint: error.kind == .interrupted && method.effect == .write ? Self.inDoubt : nil)
        cause = error.publicCode(isWrite: method.effect == .write)
        status = error.code
        if error.origin == .tls { hint = "The flags for TLS are --cacert, --cert and --key." }
    }

    /// Takes an error of the library.
    package init(_ error: any Error) {
        switch error {
        case let error as CommandError: self = error
        case let error as CallError: self.init(.error, error.clientText)
        case let error as MoonraftError:
            self.init(
                .error, error.callError?.clientText ?? error.message,
                hint: error.code == .outcomeUnknown ? Self.inDoubt : nil)
        case let error as PolicyRejection: self.init(.error, CallError(error.status, error.description).clientText)
        case is CancellationError: self.init(.error, "context canceled")
        default: self.init(.error, "\(error)")
        }
    }

    package var description: String { message ?? "exit code \(code.rawValue)" }

    private static let inDoubt = "The request was sent, so it may have taken effect."

    package static func badArguments(_ message: String) -> CommandError {
        CommandError(.badArguments, message)
    }
}

extension CallError {
    /// The message that etcd's Go client shows for this status (client/v3, toErr): etcd's own errors without a prefix,
    /// a deadline with the message of Go's context package, and everything else with its code.
    package var clientText: String {
        if isEtcdMessage(message) { return message }
        if origin == .connect || origin == .tls { return message }
        if origin == .unsent, code == .unauthenticated { return message }
        return switch code {
        case .deadlineExceeded: "context deadline exceeded" + (cause.map { " (\($0))" } ?? "")
        case .cancelled: "context canceled"
        default: description
        }
    }
}

package func exitProcess(_ code: ExitStatus) -> Never { exit(code.rawValue) }
