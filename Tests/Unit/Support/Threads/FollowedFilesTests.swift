import Foundation
import MoonraftThreads
import Synchronization
import Testing

@Suite final class FollowedFilesTests: Sendable {
    private struct NotANumber: Error {}

    private let path = NSTemporaryDirectory() + "/moonraft-followed-" + UUID().uuidString
    private let loads = Atomic(0)

    deinit { unlink(path) }

    private func follow(isOptional: Bool = false, settlingTime: Duration = .zero) -> FollowedFiles<Int, NotANumber> {
        FollowedFiles("numbers", at: [path], isOptional: isOptional, settlingTime: settlingTime) {
            [weak self, path] () throws(NotANumber) in
            self?.loads.add(1, ordering: .relaxed)
            guard let number = try? Int(String(contentsOfFile: path, encoding: .utf8)) else { throw NotANumber() }
            return number
        }
    }

    private func write(_ text: String) throws { try text.write(toFile: path, atomically: true, encoding: .utf8) }

    @Test func aFileIsReadOnceForEachChange() throws {
        try write("1")
        let file = follow()
        #expect(try [file.newest(), file.newest()] == [1, 1])
        try write("22")
        #expect(file.poll().isEmpty && file.current == 22)
        #expect(loads.load(ordering: .relaxed) == 2)
    }

    @Test func anInvalidFileLeavesTheLastGoodOneUntilItIsCorrected() throws {
        try write("1")
        let file = follow()
        _ = file.poll()
        try write("one")
        #expect(try file.newest() == 1)
        #expect(file.poll() == [InputProblem("numbers not replaced; the old ones stay", reason: "NotANumber()")])
        try write("22")
        #expect(file.poll().isEmpty && file.current == 22)
    }

    @Test func aFreshFailureIsNeitherReportedNorTriedAgain() throws {
        let file = follow(settlingTime: .seconds(3600))
        #expect(throws: NotANumber.self) { try file.newest() }
        #expect(file.poll().isEmpty)
        #expect(loads.load(ordering: .relaxed) == 1)
    }

    @Test(arguments: [true, false])
    func aFileThatHasNeverExistedIsAProblemUnlessItIsOptional(isOptional: Bool) {
        #expect(follow(isOptional: isOptional).poll().isEmpty == isOptional)
    }
}
