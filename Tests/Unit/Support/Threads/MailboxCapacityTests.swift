import MoonraftThreads
import Testing

struct MailboxCapacityTests {
    @Test func aFloodOfOrdinaryItemsLeavesRoomForCriticalOnes() {
        let mailbox = Mailbox<Int>(capacity: 4)
        #expect((0..<9).count { mailbox.offer($0) } == 4)
        #expect((0..<9).count { mailbox.offer($0, isCritical: true) } == 2)
        #expect(mailbox.offer(Array(0..<9)) { $0 } == 2, "the messages of peers still have room")
    }
}
