// Property: the public key shows which records the node has signed, also after a restart; nobody without
// the private key can change them, not even with a new chain.

import Foundation
import MoonraftCryptography
import MoonraftText
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginSinks
@testable import MoonraftPluginTools

@Suite struct CheckpointTests {
    private let fixture: PluginFixture
    private let key: PrivateKey
    private let publicKey: CheckpointKey
    private var path: String { fixture.root + "/sinks/audit" }

    init() throws {
        fixture = try PluginFixture()
        key = try #require(PrivateKey(generating: .ed25519))
        publicKey = try #require(CheckpointKey(pem: Array(key.publicKey.pem.utf8)))
    }

    private func open(signs: Bool = true) throws -> FileSink {
        var options = SinkOptions(path: "audit")
        options.isChained = true
        options.signingKey = signs ? Array(key.pem.utf8) : nil
        options.checkpointInterval = 60
        return try FileSink(directory: fixture.root + "/sinks", options: options)
    }

    private func write(_ sink: FileSink, _ number: Int, now: Double) throws {
        try Array("{\"n\":\(number)}".utf8).withUnsafeBytes { try sink.write($0, now: now) }
        try sink.flush(now: now)
    }

    private func verify(_ signers: [CheckpointKey]) throws -> ChainVerifier.Chain {
        let report = try ChainVerifier.verify([[path]], keys: [], signers: signers)
        return try #require(report.chains.first)
    }

    @Test func checkpointsCoverWhatWasWritten() throws {
        var sink = try open()
        try write(sink, 1, now: 1000)
        try sink.tick(now: 1001)
        #expect(try verify([publicKey]).signedSequence == 2)
        // No further one before the interval has passed, and none without new records.
        try write(sink, 2, now: 1002)
        try sink.tick(now: 1003)
        #expect(try verify([publicKey]).signedSequence == 2)
        try sink.tick(now: 1062)
        try sink.tick(now: 1200)
        #expect(try verify([publicKey]).checkpoints == 2 && verify([publicKey]).lastSequence == 4)
        try write(sink, 3, now: 1201)
        sink.close()
        #expect(try verify([publicKey]).signedSequence == 6)
        // The next run signs the lines that a killed run has left unsigned.
        sink = try open(signs: false)
        try write(sink, 4, now: 1300)
        sink.close()
        #expect(try verify([publicKey]).signedSequence == 6)
        sink = try open()
        try sink.tick(now: 1301)
        #expect(try verify([publicKey]).signedSequence == 8)
        let text = try PluginReports.verifyChains([[path]], keys: [], signers: [publicKey])
        #expect(text.hasSuffix("signed up to record 8 at 1970-01-01T00:21:41.000000Z\n"))
        #expect(try PluginReports.verifyChains([[path]], keys: []).contains("4 signatures were not checked"))
    }

    @Test func aNewChainHasNoSignature() throws {
        let sink = try open()
        try write(sink, 1, now: 1000)
        try sink.tick(now: 1001)
        sink.close()
        let lines = try String(contentsOfFile: path, encoding: .utf8).split(separator: "\n").map(String.init)
        // The forger changes the first record and computes all hashes again.
        var chain = HashChain(key: nil)
        let forged = TextBuffer()
        for line in lines {
            let content = try #require(line.range(of: ",\"seq\":")).lowerBound
            let changed = line[..<content].replacing("\"n\":1", with: "\"n\":7") + "}"
            #expect(Array(changed.utf8).withUnsafeBytes { chain.append($0, to: forged) })
            forged.add(byte: 0x0A)
        }
        try Data(forged.copy).write(to: URL(fileURLWithPath: path))
        #expect(try verify([]).records == 2)
        let wrong = ChainVerifier.Defect(file: path, line: 2, message: "the signature of checkpoint 2 is wrong")
        #expect(throws: wrong) { try verify([publicKey]) }
        // Or leaves the checkpoints out.
        try Data(forged.copy.prefix { $0 != 0x0A } + [0x0A]).write(to: URL(fileURLWithPath: path))
        #expect(throws: ChainVerifier.Defect(file: path, line: 0, message: "no record is signed")) {
            try verify([publicKey])
        }
    }

    @Test func anotherKeyIsNamed() throws {
        let sink = try open()
        try write(sink, 1, now: 1000)
        sink.close()
        let other = try #require(
            PrivateKey(generating: .p256).flatMap { CheckpointKey(pem: Array($0.publicKey.pem.utf8)) })
        #expect(throws: ChainVerifier.Defect.self) { try verify([other]) }
        #expect(try verify([other, publicKey]).checkpoints == 1)
    }

    @Test(arguments: [KeyKind.rsa, .p256, .p384, .ed25519])
    func allKindsOfKeys(_ kind: KeyKind) throws {
        let key = try #require(PrivateKey(generating: kind))
        let signer = try #require(CheckpointSigner(pem: Array(key.pem.utf8)))
        var chain = HashChain(key: nil)
        let out = TextBuffer()
        #expect(signer.line(after: chain, now: 5).withUnsafeBytes { chain.append($0, to: out) })
        out.add(byte: 0x0A)
        try fixture.write("file", String(decoding: out.copy, as: UTF8.self))
        let known = try #require(CheckpointKey(pem: Array(key.publicKey.pem.utf8)))
        #expect(
            try ChainVerifier.verify([[fixture.root + "/file"]], keys: [], signers: [known]).chains.first?.checkpoints
                == 1)
    }
}
