// Property: a user may use a range exactly when the ranges of all roles together cover it. Method: examples of each form
// of a range, and random roles against a model that looks at every key.

import MoonraftKVCodec
import Testing

@testable import MoonraftStateMachine

@Suite struct UserPermissionsTests {
    private func permissions(_ granted: AuthPermission...) -> UserPermissions {
        UserPermissions(isRoot: false, permissions: granted)
    }

    @Test func aSingleKeyIsNothingElse() {
        let permissions = permissions(AuthPermission(.readWrite, "b"))
        #expect(permissions.allows(.read, "b"))
        #expect(permissions.allows(.write, "b"))
        #expect(permissions.allows(.read, "b", "b\0"))
        for (key, end) in [("a", ""), ("b\0", ""), ("c", ""), ("b", "b\0\0"), ("b", "c"), ("b", "\0"), ("a", "c")] {
            #expect(!permissions.allows(.read, key, end), "\(key) to \(end)")
        }
    }

    @Test func anOpenEndCoversEverythingFromItsKeyOn() {
        let permissions = permissions(AuthPermission(.read, "b", "\0"))
        for (key, end) in [("b", ""), ("b", "\0"), ("zz", "\0"), ("c", "d"), ("b", "z")] {
            #expect(permissions.allows(.read, key, end), "\(key) to \(end)")
        }
        for (key, end) in [("a", ""), ("a", "\0"), ("a", "c"), ("\0", "\0"), ("", "\0")] {
            #expect(!permissions.allows(.read, key, end), "\(key) to \(end)")
        }
        #expect(!permissions.allows(.write, "b"))
    }

    @Test func allKeysAreAllKeysInBothForms() {
        let all = permissions(AuthPermission(.read, "\0", "\0"))
        #expect(all.allows(.read, "\0", "\0"))
        #expect(all.allows(.read, "", "\0"))
        #expect(all.allows(.read, "", "z"))
        #expect(!all.allows(.write, "a"))
        let most = permissions(AuthPermission(.read, "\u{1}", "\0"))
        #expect(!most.allows(.read, "\0", "\0"))
        #expect(!most.allows(.read, "", "\0"))
    }

    @Test func rangesThatTouchAreOne() {
        let joined = permissions(
            AuthPermission(.read, "c", "e"), AuthPermission(.readWrite, "a", "c"), AuthPermission(.read, "e"),
            AuthPermission(.write, "e\0", "g"))
        #expect(joined.allows(.read, "a", "e"))
        #expect(joined.allows(.read, "a", "e\0"))
        #expect(!joined.allows(.read, "a", "f"))
        #expect(!joined.allows(.write, "a", "e"))
        #expect(joined.allows(.write, "f", "g"))
        #expect(!joined.allows(.write, "f", "g\0"))
    }

    @Test func aRangeWithoutKeysNeedsItsFirstKey() {
        let permissions = permissions(AuthPermission(.read, "b", "d"))
        #expect(permissions.allows(.read, "c", "a"))
        #expect(permissions.allows(.read, "c", "c"))
        #expect(!permissions.allows(.read, "d", "c"))
    }

    @Test func rootMayDoEverythingAndNobodyNothing() {
        let root = UserPermissions(isRoot: true, permissions: [])
        #expect(root.allows(.write, "\0", "\0"))
        #expect(!permissions().allows(.read, "a"))
        #expect(!permissions().allows(.read, "\0", "\0"))
    }

    /// Keys of up to two bytes as bounds. A key of three bytes stands between any two of them.
    private static let alphabet: [UInt8] = [0, 1, 0x61, 0xFF]
    private static let bounds: [[UInt8]] = alphabet.map { [$0] } + alphabet.flatMap { a in alphabet.map { [a, $0] } }
    private static let keys = bounds + bounds.filter { $0.count == 2 }.flatMap { key in alphabet.map { key + [$0] } }

    private static func selects(_ key: [UInt8], _ from: [UInt8], _ end: [UInt8]) -> Bool {
        key.withUnsafeBytes { key in
            from.withUnsafeBytes { from in
                end.withUnsafeBytes { KeyRange.contains(key, from: from, rangeEnd: $0) }
            }
        }
    }

    @Test(arguments: 1...20 as ClosedRange<UInt64>)
    func randomRolesAgreeWithAModel(_ seed: UInt64) {
        var random = SplitMix(seed: seed)
        func range() -> (key: [UInt8], end: [UInt8]) {
            let key = Self.bounds[random.below(Self.bounds.count)]
            switch random.below(8) {
            case 0, 1: return (key, [])
            case 2: return (key, [0])
            default: return (key, Self.bounds[random.below(Self.bounds.count)])
            }
        }
        for _ in 0..<20 {
            var granted: [AuthPermission] = []
            for _ in 0..<(1 + random.below(7)) {
                let (key, end) = range()
                let permission = AuthPermission(
                    AuthPermission.Kind.allCases[random.below(3)], key: key, rangeEnd: end)
                if permission.isValid { granted.append(permission) }
            }
            let permissions = UserPermissions(isRoot: false, permissions: granted)
            for access in Access.allCases {
                let open = Self.keys.filter { key in
                    granted.contains { $0.allows(access) && Self.selects(key, $0.key, $0.rangeEnd) }
                }
                let isOpen = Set(open)
                for _ in 0..<20 {
                    let (key, end) = range()
                    let selected = Self.keys.filter { Self.selects($0, key, end) }
                    let expected = selected.isEmpty ? isOpen.contains(key) : selected.allSatisfy(isOpen.contains)
                    #expect(
                        permissions.allows(access, key, end) == expected, "\(access) \(key) to \(end) with \(granted)")
                }
            }
        }
    }
}
