/// Numbers in the names of files.
package enum SortableNumber {
    /// 16 hexadecimal digits, so that names sort like their numbers.
    package static func text(_ number: UInt64) -> String {
        let digits = String(number, radix: 16)
        return String(repeating: "0", count: 16 - digits.count) + digits
    }
}
