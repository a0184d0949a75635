// When the proposals of an event loop reach the log.

import MoonraftStateMachine
import NIOEmbedded
import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture

@Suite struct GroupCommitTests {
    @Test func proposalsLeaveTheLoopInFullGroupsOrAtTheEndOfTheRound() throws {
        try withNode { served in
            let loop = EmbeddedEventLoop()
            let turns = LoopTurns(loop, node: served.node)
            func propose(_ key: String) {
                #expect(served.node.propose(Command.encode(kind: .put, body: Encoded.put(key)), waiter: nil, turns))
            }
            /// A write of another loop syncs the log, with everything that has reached it.
            func isWritten(_ key: String) -> Bool {
                #expect(served.write("other").code == .ok)
                return (try? served.read(key)) != nil
            }
            for number in 1...31 { propose("key-\(number)") }
            #expect(!isWritten("key-1"))
            propose("key-32")
            #expect(isWritten("key-1") && isWritten("key-32"))

            propose("lone")
            loop.run()
            #expect(isWritten("lone"))
        }
    }
}
