import MoonraftBase

/// The tests number their members from 1, and keep them in arrays.
extension MemberID {
    init(number: Int) { self.init(UInt64(number)) }

    var position: Int { Int(rawValue) - 1 }
}
