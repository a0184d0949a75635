import Testing

@testable import MoonraftRPC

@Suite struct LoadAccountsTests {
    private func requests(for keys: [String]) -> [String: UInt64] {
        let accounts = LoadAccounts()
        for key in keys { accounts.charge(Load(requests: 1), to: Array(key.utf8).withUnsafeBytes(accounts.account)) }
        defer { #expect(accounts.collect().isEmpty) }
        return Dictionary(
            accounts.collect().map { (String(decoding: $0.name, as: UTF8.self), $0.load.requests) }, uniquingKeysWith: +
        )
    }

    @Test func aKeyCountsForItsFirstTwoLevels() {
        let keys = ["/registry/pods/default/web", "/registry/pods/a:b", "/top/key", "user:7", "plain", ""]
        #expect(requests(for: keys) == ["/registry/pods/": 2, "/top/": 1, "user:": 1, "": 2])
    }

    @Test func aFloodOfDifferentPrefixesCountsForTheLevelAbove() {
        let found = requests(for: (0..<5000).map { "/sessions/\($0)/token" })
        #expect(found.count == LoadAccounts.maxPrefixes + 1)
        #expect(found["/sessions/"] == UInt64(5000 - LoadAccounts.maxPrefixes))
    }

    @Test func clientsBeyondTheBoundAreSummedUpWithoutAName() {
        let accounts = LoadAccounts()
        for number in 0..<LoadAccounts.maxActive + 10 {
            accounts.charge(Load(requests: 1), to: Client(name: "address:\(number)").account)
        }
        #expect(accounts.collect().filter(\.name.isEmpty).map(\.load.requests) == [10])
    }
}
