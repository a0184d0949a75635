/// Lease ids as text, in the form that `moonctl` and `etcdctl` print: Go's `%016x`. As JSON numbers they would lose
/// their last digits in every reader that uses doubles.
package enum LeaseText {
    package static func encode(_ id: Int64) -> String {
        let sign = id < 0 ? "-" : ""
        let digits = String(id.magnitude, radix: 16)
        return sign + String(repeating: "0", count: max(0, 16 - sign.count - digits.count)) + digits
    }
}
