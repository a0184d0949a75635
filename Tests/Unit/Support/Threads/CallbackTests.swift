import MoonraftThreads
import Synchronization
import Testing

struct CallbackTests {
    @Test func onlyTheNewestClosureIsCalled() {
        let calls = Mutex([String]())
        let callback = Callback<String>()
        callback("too early")
        callback.set { text in calls.withLock { $0.append("old " + text) } }
        callback.set { text in calls.withLock { $0.append("new " + text) } }
        callback("call")
        #expect(calls.withLock { $0 } == ["new call"])
    }

    @Test func repeatedCallsNeedNoMoreStack() {
        let addresses = Mutex(Set<Int>())
        let callback = Callback<Void>()
        callback.set {
            var local = 0
            let address = withUnsafeMutablePointer(to: &local) { Int(bitPattern: $0) }
            addresses.withLock { _ = $0.insert(address) }
        }
        for _ in 0..<100 { callback() }
        #expect(addresses.withLock { $0.count } == 1)
    }
}
