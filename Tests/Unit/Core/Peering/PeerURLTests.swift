import Testing

@testable import MoonraftPeering

@Suite struct PeerURLTests {
    @Test func theURLThatWorkedComesFirst() {
        var urls = PeerURLs(["a", "b", "c"])
        #expect(urls.next == "a")
        urls.failed()
        #expect(urls.next == "b")
        // The connection opens, and is lost later.
        #expect(urls.next == "b")
        urls.update(["a", "b", "c"])
        #expect(urls.next == "b")
        urls.failed()
        urls.failed()
        #expect(urls.next == "a")
    }

    @Test func aPeerKnowsItsNewURLsBest() {
        var urls = PeerURLs(["a", "b"])
        urls.failed()
        urls.heard(["a"])
        #expect(urls.next == "b", "no news")
        urls.heard(["c", "b"])
        #expect(urls.all == ["c", "b", "a"])
        #expect(urls.next == "c")
        urls.update(["a", "b"])
        #expect(urls.next == "c", "another member has changed")
        urls.heard(["d"])
        #expect(urls.all == ["d", "a", "b"], "older greetings do not add up")
        urls.update(["e"])
        #expect(urls.next == "e")
    }

    /// A peer's Hello may arrive while this member dials the peer. The attempt then ends with another list.
    @Test func everyListHasANextURL() {
        var urls = PeerURLs([])
        #expect(urls.next == nil)
        urls.failed()
        #expect(urls.next == nil)
        urls.update(["a", "b", "c"])
        urls.failed()
        urls.failed()
        urls.update(["d"])
        #expect(urls.next == "d")
        urls.heard(["e", "f"])
        urls.failed()
        #expect(urls.next == "f")
        urls.heard([])
        #expect(urls.next == "f")
    }
}
