import MoonraftMVCC
import MoonraftReplica

/// The author that each record must have, on every member, and after every restart, repair and snapshot.
struct AuthorModel {
    private static let signer = Signer(member: "m", start: 1, loop: 0)

    /// A member that has not yet applied the rise of the feature level leaves the signature out.
    private var mustBeKept: [UInt64: Bool] = [:]
    private var keepsAuthors = false
    private var expected: [Revision: Author] = [:]

    mutating func sign(_ operation: UInt64, mustBeKept isRequired: Bool) -> [UInt8] {
        mustBeKept[operation] = isRequired
        return Self.signer.signature(request: operation, user: "user of \(operation)")
    }

    /// Takes each entry once, in the order of the log. Returns what is wrong with it.
    mutating func note(_ entry: AppliedEntry, of operation: UInt64?) -> String? {
        if entry.result.effect == .featureLevelRaised { keepsAuthors = true }
        guard let batch = entry.result.events else { return nil }
        let isRequired = operation.flatMap { mustBeKept[$0] } == true
        for position in batch.events.indices {
            let author = batch.author(of: position)
            if author.user != nil, !keepsAuthors { return "entry \(entry.index) is signed below its feature level" }
            if author.user != nil || isRequired, author.user != operation.map({ "user of \($0)" }) {
                return "entry \(entry.index) of operation \(operation ?? 0) has the author \(author)"
            }
            expected[Revision(main: batch.revision, sub: Int64(position))] = keepsAuthors ? author : Author()
        }
        return nil
    }

    /// Returns what is wrong with the authors in a database.
    func check(_ state: BackendState) -> String? {
        let wrong = state.records.first { record in
            expected[record.revision].map { $0 != record.author.withUnsafeBytes(Author.init) } == true
        }
        return wrong.map { "record \($0.revision) has the author \($0.author.withUnsafeBytes(Author.init))" }
    }
}
