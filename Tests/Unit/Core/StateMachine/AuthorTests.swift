import MoonraftMVCC
import Testing

@testable import MoonraftStateMachine

@Suite struct AuthorTests {
    private let machine = Machine()
    private let signer = Signer(member: "m1", start: 36 * 36, loop: 2)

    private func put(_ key: String, by user: String, request: UInt64 = 35) -> [UInt8] {
        let entry = Command.encode(kind: .put, body: [0x0A, UInt8(key.utf8.count)] + key.utf8)
        return Command.signing(entry, with: signer.signature(request: request, user: user))
    }

    private func storedAuthors() throws -> [Author] {
        let all = Revision(main: 0, sub: 0)..<Revision(main: .max, sub: 0)
        return try machine.store.changes(
            key: [0], rangeEnd: [0], in: all, limit: 9, reader: MemoryReader(machine.backend)
        )
        .map(\.author)
    }

    @Test func recordsKeepAuthorsOnlyFromTheirFeatureLevelOn() throws {
        #expect(machine.apply(Command.unsigned(put("a", by: "ann"))).events?.reason == .client)
        machine.apply(Command.raiseFeatureLevel(to: .release09))
        machine.apply(put("a", by: "bob"))
        machine.apply(put("a", by: "", request: 36))
        let authors = try storedAuthors()
        #expect(authors.map(\.user) == ["", "bob", nil] && authors.map(\.reason) == [.client, .client, .unknown])
        #expect(authors.map(\.requestID) == ["m1/100-2.10", "m1/100-2.z", nil])
    }

    @Test func anEntryWithoutItsSignatureIsTheEntryOfThePreviousRelease() {
        let plain = Command.evaluated(Command.encode(kind: .put, body: [0x0A, 1, 0x61]), under: 7)
        for user in ["", "ann", String(repeating: "x", count: 1_000)] {
            let signed = Command.signing(plain, with: signer.signature(request: 1, user: user))
            #expect(Command.unsigned(signed) == plain && Command.body(of: signed) == Command.body(of: plain))
        }
        #expect(Command.unsigned(plain) == plain)
    }

    @Test func aVeryLongNameIsCut() {
        let author = machine.apply(put("a", by: String(repeating: "x", count: 100_000))).events?.author(of: 0)
        #expect(author?.user == String(repeating: "x", count: Author.maxUserBytes))
    }

    @Test func aTruncatedAuthorNamesNobody() {
        let stored = signer.signature(request: 300, user: "").withUnsafeBytes {
            Author.stored(.plugin, plugin: "index", signature: $0)
        }
        #expect(stored.withUnsafeBytes(Author.init).plugin == "index")
        for count in stored.indices { #expect(Array(stored[..<count]).withUnsafeBytes(Author.init).user == nil) }
    }
}
