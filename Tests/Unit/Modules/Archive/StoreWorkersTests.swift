// The threads that wait for the store of an archive.

import Foundation
import Testing

@testable import MoonraftArchive
@testable import MoonraftNodeFixture
@testable import MoonraftTestBasics

@Suite struct StoreWorkersTests {
    /// The directory that exists while the calling thread runs. Unlike a `pthread_t`, the next thread does not reuse it.
    private static func currentThread() -> String {
        URL(filePath: "/proc/thread-self").resolvingSymlinksInPath().path()
    }

    @Test func workOnTheArchiveDoesNotLeaveItsBuffersInTheArenasOfManyThreads() throws {
        let workers = StoreWorkers(timeout: .seconds(60))
        let threads = try (0..<100).map { _ in try workers.run { _ in Self.currentThread() } }
        #expect(Set(threads).count == 1)
        #expect(threads[0] != Self.currentThread())
    }

    @Test func workThatHangsIsAbandonedAndOnlySoManyThreadsAre() throws {
        let workers = StoreWorkers(timeout: .milliseconds(20))
        let directory = DispatchSemaphore(value: 0)
        let continued = Noted<Bool>()
        for _ in 0..<StoreWorkers.maxThreads {
            #expect(throws: StoreWorkers.Timeout.self) {
                try workers.run { job in
                    directory.wait()
                    continued.add((try? job.proceed()) != nil)
                }
            }
        }
        let error = #expect(throws: StoreWorkers.Timeout.self) { try workers.run { _ in } }
        #expect(error?.description == "8 earlier attempts still hang")

        for _ in 0..<StoreWorkers.maxThreads { directory.signal() }
        try waitFor { continued.all.count == StoreWorkers.maxThreads }
        #expect(!continued.all.contains(true))
        try waitFor { (try? workers.run { _ in 7 }) == 7 }
    }
}
