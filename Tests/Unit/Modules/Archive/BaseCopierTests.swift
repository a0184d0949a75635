import MoonraftBase
import MoonraftCryptography
import MoonraftDisk
import MoonraftNode
import MoonraftStateMachine
import MoonraftStorage
import MoonraftThreads
import Synchronization
import Testing

@testable import MoonraftArchive
@testable import MoonraftModuleKit
@testable import MoonraftSnapshots

@Suite struct BaseCopierTests {
    private final class Flag: Sendable {
        let value = Atomic(false)
    }

    private let directory: ScratchDirectory
    private let backend: Backend

    init() throws {
        directory = try ScratchDirectory(in: ScratchDirectory.usualParent)
        var configuration = BackendConfiguration(mapBytes: 64 << 20)
        configuration.maxGrowthUnderSnapshot = 1 << 20
        backend = try Backend(path: directory.path + "/db", configuration: configuration)
    }

    /// Makes the file larger, and leaves its content as it is.
    private func grow() throws {
        try [UInt8](repeating: 1, count: 2 << 20).withUnsafeBytes { value in
            let key = UnsafeRawBufferPointer(rebasing: value[..<1])
            try backend.update { transaction throws(BackendError) in try transaction.put(.meta, key: key, value: value)
            }
            try backend.update { transaction throws(BackendError) in _ = try transaction.delete(.meta, key: key) }
        }
    }

    @Test(arguments: [false, true])
    func aPartThatTakesAnHourEndsTheCopyOnlyIfTheStoreCanHang(canHang: Bool) {
        let copier = BaseCopier(storeCanHang: canHang, pacer: BackgroundPacer())
        let result = try? copier.copy(backend, progress: {}) { _ in
            _ = backend.enforceReadLimits(now: .distantPast)
            _ = backend.enforceReadLimits(now: .distantPast + .seconds(3_600))
        }
        #expect((result == nil) == canHang)
    }

    @Test func theNameOfABackupOfABusyClusterStatesExactlyWhatItHolds() throws {
        let member = try ArchivingMember { $0.nodeOptions.replica.backendInterval = .milliseconds(1) }
        let (node, isOver) = (try member.node, Flag())
        let writer = OwnedThread(name: "writer") {
            while !isOver.value.load(ordering: .relaxed) {
                MemberRecords(node: node).compareAndSwap(node.record("busy"), to: [1], waitingAtMost: .seconds(1))
            }
        }
        defer {
            isOver.value.store(true, ordering: .relaxed)
            _ = writer.join(until: { false })
        }
        for _ in 0..<5 {
            try member.backUp()
            let name = try #require(member.store.bases.last)
            let state = try ReplayedState(name.text, in: member.store, member.store.reader().options)
            #expect(state.revision == name.revision && state.baseIndex == name.index)
        }
    }

    @Test func aLineThatIsTooSlowForTheWritesGetsTheNextCopyFromTheDisk() throws {
        let copier = BaseCopier(storeCanHang: false, pacer: BackgroundPacer())
        let files = try PosixDisk().list(directory.path)
        var received: [UInt8] = []
        func copyDuringWrites() throws -> [UInt8] {
            received = []
            return try copier.copy(backend, progress: {}) { bytes in
                received += bytes
                for _ in 0..<3 { try grow() }
                _ = backend.enforceReadLimits(now: .distantPast)
            }.digest
        }
        #expect(throws: ArchiveError.self) { try copyDuringWrites() }
        let digest = try copyDuringWrites()
        #expect(digest == HashFunction.sha256.hash(received).bytes)
        #expect(try PosixDisk().list(directory.path) == files)
    }
}
