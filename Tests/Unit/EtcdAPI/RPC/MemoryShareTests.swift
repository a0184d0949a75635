// The decisions of the memory pool, as pure values.

import Testing

@testable import MoonraftRPC

private let mebibyte = 1 << 20

extension MemoryShare {
    /// The pool of a member with 256 MiB.
    fileprivate static let empty = MemoryShare(limit: 96 * mebibyte)

    /// After the connection has taken memory for as long as it may.
    fileprivate func filled(with kind: MemoryKind, while allows: (MemoryShare) -> Bool) -> MemoryShare {
        var share = self
        while allows(share) {
            for usage in [\MemoryShare.pool, \.client, \.connection] { share[keyPath: usage][kind] += 64 << 10 }
        }
        return share
    }

    fileprivate var ofSibling: MemoryShare { MemoryShare(limit: limit, connections: 2, pool: pool, client: client) }
    fileprivate var ofOtherClient: MemoryShare { MemoryShare(limit: limit, connections: 2, pool: pool) }
}

@Suite struct MemoryShareTests {
    @Test func aConnectionThatDoesNotReadLeavesMemoryForItsSiblings() {
        let paused = MemoryShare.empty.filled(with: .responses) { $0.allowsResponse(isBehind: false) }
        let sibling = paused.ofSibling.filled(with: .responses) { $0.allowsResponse(isBehind: false) }
        #expect(paused.connection.responses / mebibyte == 24 && sibling.connection.responses > 7 * mebibyte)
    }

    @Test func aStreamThatIsBehindStopsBeforeTheOthersOfItsConnection() {
        #expect(
            MemoryShare.empty.filled(with: .responses) { $0.allowsResponse(isBehind: true) }.allowsResponse(
                isBehind: false))
    }

    @Test func largeReadsOfAllClientsStopAtAQuarterOfThePool() {
        var share = MemoryShare.empty.filled(with: .reads) { $0.allowsLargeRead }.ofOtherClient
        #expect(share.pool.reads / mebibyte == 24 && !share.allowsLargeRead)
        share.pool = MemoryUsage()
        share.pool.responses = share.limit
        #expect(share.allowsLargeRead)
    }

    @Test func aStalledUploadLeavesMemoryForItsSiblings() {
        var share = MemoryShare.empty.filled(with: .bodies) { $0.allowsBody(isLong: true) }
        #expect(share.ofSibling.allowsBody(isLong: true))
        for _ in 0..<1000 { share = share.ofSibling.filled(with: .bodies) { $0.allowsBody(isLong: true) } }
        #expect(!share.ofSibling.allowsBody(isLong: true) && share.ofSibling.allowsBody(isLong: false))
    }

    @Test func manyConnectionsOfOneClientLeaveHalfOfThePool() {
        var share = MemoryShare.empty
        for _ in 0..<100 { share = share.ofSibling.filled(with: .responses) { $0.allowsResponse(isBehind: false) } }
        #expect(share.pool.total < share.limit / 2 && share.ofOtherClient.allowsResponse(isBehind: false))
    }

    @Test(arguments: [MemoryKind.bodies, .responses, .subscriptions])
    func manyClientsTogetherStayWithinThePool(kind: MemoryKind) {
        var share = MemoryShare.empty
        for _ in 0..<2000 {
            share = share.ofOtherClient.filled(with: kind) {
                switch kind {
                case .bodies: $0.allowsBody(isLong: true)
                case .responses: $0.allowsResponse(isBehind: false)
                default: $0.allowsSubscription(isStream: true)
                }
            }
        }
        #expect((share.limit / 2..<share.limit).contains(share.pool.total))
    }

    @Test func requestsThatFillThePoolCanStillCompleteAndCostNobodyAWatcher() {
        let full = MemoryShare.empty.filled(with: .calls) { !$0.isExceeded(by: .calls) }
        #expect(
            full.allowsBody(isLong: true) && full.allowsResponse(isBehind: false)
                && full.allowsSubscription(isStream: false))
        #expect(full.ofOtherClient.allowsCalls && !full.ofOtherClient.isExceeded(by: .calls))
    }

    @Test func theWatchersOfOneClientMayTakeMostOfThePoolButNotAll() {
        let full = MemoryShare.empty.filled(with: .subscriptions) { $0.allowsSubscription(isStream: false) }
        #expect(full.client.subscriptions > full.limit / 2 && full.free > 0)
        #expect(full.allowsSubscription(isStream: true) && full.ofOtherClient.allowsSubscription(isStream: false))
    }
}

@Suite struct BackPressureTests {
    private var pressure = BackPressure(RPCServerConfiguration())

    @Test mutating func aConnectionGetsMoreStreamsBeforeItRunsOutOfThem() {
        let changes = [0, 8192, 8193, 60_000].map { open -> Int? in
            pressure.update(.empty, openStreams: open) ? pressure.streams : nil
        }
        #expect(changes == [16_384, nil, 8193 + 16_384, 65_536])
    }

    @Test mutating func aConnectionIsThrottledUntilItIsWithinItsShareAgain() {
        let full = MemoryShare.empty.filled(with: .calls, while: \.allowsCalls)
        _ = pressure.update(.empty, openStreams: 0)
        _ = pressure.update(full, openStreams: 300)
        _ = pressure.relax(full, openStreams: 300)
        #expect(pressure.streams == 332 && pressure.streamWindow == 1024)
        _ = pressure.relax(.empty, openStreams: 0)
        #expect(pressure.streams == 16_384 && pressure.streamWindow == 64 << 10)
    }

    @Test(arguments: [(1, 4 << 20), (96, 256 << 10), (10_000, 65_535)])
    mutating func theWindowsOfAllConnectionsShareTheHeadroom(connections: Int, window: Int) {
        let share = MemoryShare(limit: MemoryShare.empty.limit, connections: connections)
        let first = pressure.openConnectionWindow(share) ?? 0
        pressure.received(65_535 + first)
        let next = pressure.openConnectionWindow(share)
        #expect(next == window)
    }
}
