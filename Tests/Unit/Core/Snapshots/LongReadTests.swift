// A consumer that hangs in the middle of a copy must not keep the database from reusing its pages.
import Foundation
import MoonraftBase
import MoonraftReplica
import MoonraftStorage
import Testing

@testable import MoonraftNode
@testable import MoonraftNodeFixture
@testable import MoonraftSnapshots
@testable import MoonraftTestBasics

@Suite struct LongReadTests {
    @Test(arguments: [LongRead.Limit.growth, .progress])
    func aCopyWhoseConsumerHangsReleasesTheDatabase(at limit: LongRead.Limit) throws {
        let directory = try TemporaryDirectory()
        var configuration = BackendConfiguration(mapBytes: 256 << 20)
        if limit == .growth { configuration.maxGrowthUnderSnapshot = 1 << 20 }
        let backend = try Backend(path: directory.path + "/db", configuration: configuration)
        /// Replaces a value that is larger than all buffers of a copy. Returns how much the file has grown.
        @discardableResult func rewrite() throws -> UInt64 {
            let before = try backend.sizes().allocatedBytes
            try [UInt8](repeating: 1, count: 5 << 20).withUnsafeBytes { value in
                let key = UnsafeRawBufferPointer(rebasing: value[..<1])
                try backend.update { transaction throws(BackendError) in
                    try transaction.put(.meta, key: key, value: value)
                }
            }
            return try backend.sizes().allocatedBytes - before
        }
        try rewrite()

        var isReleased = false
        let error = #expect(throws: BackendError.self) {
            try BackendStream.copy(backend, purpose: "backup") { _, _ in
                // The consumer does not return while all this happens.
                #expect(backend.enforceReadLimits(now: .distantPast).isEmpty)
                for _ in 0..<4 { #expect((try? rewrite()) ?? 0 > 4 << 20) }
                #expect(backend.enforceReadLimits(now: .distantPast + .seconds(31)).map(\.limit) == [limit])
                isReleased = (try? waitFor { try rewrite() < 1 << 20 }) != nil
            }
        }
        #expect(isReleased)
        #expect(error?.description.contains("the read took too long") == true)
        #expect(try BackendStream.copy(backend, purpose: "backup") { _, _ in } > 5 << 20)
    }
}
