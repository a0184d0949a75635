/// Why a request in JSON cannot be read. The texts are those of Go's encoding/json and protojson, which etcd's clients
/// show to their users.
package enum JSONProblem: Error, Equatable {
    /// The text ends inside a value.
    case truncated
    case syntax(String)
    /// Sound JSON that is no such message.
    case value(String)

    package var text: String {
        switch self {
        case .truncated: "unexpected EOF"
        case .syntax(let text), .value(let text): text
        }
    }
}

extension UnsafeRawBufferPointer {
    @inline(__always)
    func hasSameBytes(_ other: UnsafeRawBufferPointer) -> Bool {
        guard count == other.count else { return false }
        for index in 0..<count where self[index] != other[index] { return false }
        return true
    }
}
