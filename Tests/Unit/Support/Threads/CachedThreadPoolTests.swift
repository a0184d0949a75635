import Foundation
import MoonraftThreads
import Testing

@testable import MoonraftTestBasics

@Suite struct CachedThreadPoolTests {
    /// The directory that exists while the calling thread runs. Unlike a `pthread_t`, the next thread does not reuse it.
    private static func currentThread() -> String {
        URL(filePath: "/proc/thread-self").resolvingSymlinksInPath().path()
    }

    @Test func aJobThatHangsDelaysNoOtherAndItsSurplusThreadEnds() throws {
        let pool = CachedThreadPool(name: "test")
        let directory = DispatchSemaphore(value: 0)
        let hanging = pool.submit {
            directory.wait()
            return Self.currentThread()
        }
        let kept = pool.submit(Self.currentThread).takeOnlyItem()

        directory.signal()
        let surplus = hanging.takeOnlyItem()
        try waitFor { !FileManager.default.fileExists(atPath: surplus) }
        #expect(pool.submit(Self.currentThread).takeOnlyItem() == kept)
    }

    @Test func theIdleThreadEndsWithThePool() throws {
        let thread = withExtendedLifetime(CachedThreadPool(name: "test")) {
            $0.submit(Self.currentThread).takeOnlyItem()
        }
        try waitFor { !FileManager.default.fileExists(atPath: thread) }
    }
}
