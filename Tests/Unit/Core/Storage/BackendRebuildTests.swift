import Foundation
import MoonraftKVCodec
import MoonraftStorage
import Testing

/// A new file without free pages replaces one that is in use.
@Suite struct BackendRebuildTests {
    private let temporary = TemporaryDirectory()

    private func open() throws -> Backend {
        try Backend(path: temporary.path + "/db", configuration: BackendConfiguration(mapBytes: 64 << 20))
    }

    private func delete(_ main: Int64, from transaction: BackendTransaction) throws(BackendError) {
        _ = try RevisionKey(main: main, sub: 0).withBytes { key throws(BackendError) in
            try transaction.delete(.key, key: key)
        }
    }

    @Test func theNewFileIsSmallerAndHoldsWhatWasWrittenMeanwhile() throws {
        let backend = try open()
        try backend.fill(from: 1, count: 20_000, mark: "full")
        try backend.thin(through: 20_000, mark: "thin")
        let reader = try backend.makeReader()
        try reader.renew()
        let before = try backend.sizes()

        let rebuild = try BackendRebuild(of: backend)
        var next: Int64 = 20_001
        var deleted: [Int64] = []
        while try rebuild.copyRecords(maxBytes: 20_000) > 0 {
            if next > 20_300 { continue }
            // Records that are copied already, not yet copied, and new.
            try backend.fill(from: next, count: 10, mark: "\(next)")
            next += 10
            for main in [Int64(16 * (deleted.count / 2 + 1)), Int64(20_000 - 16 * deleted.count)] {
                try backend.update { transaction throws(BackendError) in try delete(main, from: transaction) }
                deleted.append(main)
            }
        }
        #expect(deleted.count == 60)
        try rebuild.update { transaction throws(BackendError) in
            for main in deleted { try delete(main, from: transaction) }
        }
        try rebuild.copyState()
        let hash = try backend.hash()
        try rebuild.takePlace()

        #expect(try backend.hash() == hash)
        #expect(try backend.sizes().allocatedBytes < before.allocatedBytes / 5)
        // A reader that was open keeps its state.
        #expect(try reader.mark == "thin")
        try reader.renew()
        #expect(try reader.mark == "20291")
        #expect(try reader.records == 1250 + 300 - 60)
        reader.reset()
        backend.releaseReplaced()
        try backend.fill(from: 30_000, count: 5, mark: "after")
        try reader.renew()
        #expect(try reader.mark == "after")
        reader.reset()
        #expect(try names() == ["data.mdb", "lock.mdb"])
    }

    /// The checks at the next start are the same as for any other file.
    @Test func theNewFileIsWhatTheNextStartFinds() throws {
        do {
            let backend = try open()
            try backend.fill(from: 1, count: 1000, mark: "rebuilt")
            let rebuild = try BackendRebuild(of: backend)
            while try rebuild.copyRecords(maxBytes: 100_000) > 0 {}
            try rebuild.copyState()
            try rebuild.takePlace()
        }
        let reader = try open().makeReader()
        try reader.renew()
        #expect(try reader.mark == "rebuilt")
        #expect(try reader.records == 1000)
    }

    @Test func whatACrashLeavesIsRemoved() throws {
        do {
            let backend = try open()
            try backend.fill(from: 1, count: 1000, mark: "here")
            let rebuild = try BackendRebuild(of: backend)
            _ = try rebuild.copyRecords(maxBytes: 100_000)
            #expect(try names() == ["data.mdb", "lock.mdb", "rebuild"])
        }
        let backend = try open()
        #expect(try names() == ["data.mdb", "lock.mdb"])
        let reader = try backend.makeReader()
        try reader.renew()
        #expect(try reader.mark == "here")
        #expect(try reader.records == 1000)
    }

    private func names() throws -> [String] {
        try FileManager.default.contentsOfDirectory(atPath: temporary.path + "/db").sorted()
    }
}
