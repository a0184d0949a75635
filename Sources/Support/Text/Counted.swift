/// A number with a noun whose plural is regular: "1 key", "2 keys".
package func counted(_ number: some BinaryInteger, _ noun: String) -> String {
    "\(number) \(noun)\(number == 1 ? "" : "s")"
}
