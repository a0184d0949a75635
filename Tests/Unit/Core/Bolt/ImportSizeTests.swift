// Tests/EndToEnd/storage/test_etcd_room.py compares the size with that of a real database.
import MoonraftBolt
import Testing

@Suite struct ImportSizeTests {
    private static let quota: UInt64 = 100 << 20

    /// Both sizes in MiB, which are percentages of the quota.
    private func size(etcd: UInt64, ours: Int) -> ImportSize {
        var size = ImportSize(etcdBytes: etcd << 20, pageBytes: 4096)
        for _ in 0..<ours { size.add(keyBytes: 17, valueBytes: 1 << 20 - 100) }
        return size
    }

    @Test func aValueOfMoreThanHalfAPageTakesWholePages() {
        func pages(_ valueBytes: Int) -> UInt64 {
            var size = ImportSize(etcdBytes: 0, pageBytes: 4096)
            for _ in 0..<10 { size.add(keyBytes: 17, valueBytes: valueBytes) }
            return (size.bytes - ImportSize(etcdBytes: 0, pageBytes: 4096).bytes) / 4096
        }
        #expect([100, 1900, 2100, 5000].map(pages) == [1, 5, 11, 21])
    }

    @Test(arguments: [(10, 79), (80, 84), (95, 95), (120, 98)] as [(UInt64, Int)])
    func aFifthOfTheQuotaOrAboutEtcdsMarginIsEnough(etcd: UInt64, ours: Int) {
        #expect(size(etcd: etcd, ours: ours).neededQuota(insteadOf: Self.quota) == nil)
    }

    @Test(arguments: [(60, 81), (80, 86), (80, 106), (100, 100), (300, 400)] as [(UInt64, Int)])
    func theQuotaThatARejectionNamesIsEnough(etcd: UInt64, ours: Int) throws {
        let size = size(etcd: etcd, ours: ours)
        let needed = try #require(size.neededQuota(insteadOf: Self.quota))
        #expect(size.neededQuota(insteadOf: needed) == nil)
        #expect(needed - size.bytes >= Self.quota - min(Self.quota, size.etcdBytes))
    }
}
