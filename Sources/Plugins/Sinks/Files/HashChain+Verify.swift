// Checks the hash chain of written files, and the signatures of its checkpoints.

import MoonraftText

extension HashChain {
    package struct Report: Sendable, Equatable {
        package var records: UInt64 = 0
        package var firstSequence: UInt64 = 0
        package var lastSequence: UInt64 = 0
        package var lastHash = ""
        package var checkpoints = 0
        /// The last record that a checkpoint covers, and the checkpoint's time.
        package var signedSequence: UInt64 = 0
        package var signedTime = ""
    }

    package struct Defect: Error, Equatable, Sendable, CustomStringConvertible {
        package let file: String
        package let line: Int
        package let message: String
        package var description: String { line > 0 ? "\(file):\(line): \(message)" : "\(file): \(message)" }
    }

    /// Verifies the files of one sink, oldest first. The current file implies its rotated files.
    ///
    /// - Parameters:
    ///   - key: the chain's secret key, if it has one.
    ///   - signers: the keys of the checkpoints. Without any, signatures are not checked.
    /// - Throws: the first line that is changed, missing or out of order.
    package static func verify(
        _ paths: [String], key: [UInt8]?, signers: [CheckpointKey] = []
    ) throws(Defect) -> Report {
        let chain = HashChain(key: key)
        var report = Report()
        var files = SinkFiles(paths)
        var number = 0
        do throws(FileReading.Failure) {
            while let reader = try files.next() {
                try chain.verify(reader, &number, signers, &report)
                number = 0
            }
        } catch {
            throw Defect(file: files.path, line: number, message: error.message)
        }
        if !signers.isEmpty && report.checkpoints == 0 && report.records > 0 {
            throw Defect(file: paths.last ?? "", line: 0, message: "no record is signed")
        }
        return report
    }

    /// - Parameter number: the number of the last line that was checked.
    private func verify(
        _ reader: LineReader, _ number: inout Int, _ signers: [CheckpointKey], _ report: inout Report
    ) throws(FileReading.Failure) {
        while let lines = try reader.next() {
            var start = 0
            while let line = lines.line(from: start) {
                number += 1
                if let problem = problem(line, signers, &report) { throw FileReading.Failure(message: problem) }
                start += line.count + 1
            }
        }
        if reader.unfinished > 0 {
            number += 1
            throw FileReading.Failure(message: "the last line is not finished")
        }
    }

    /// Why a line does not continue the chain, or nil.
    private func problem(
        _ line: UnsafeRawBufferPointer, _ signers: [CheckpointKey], _ report: inout Report
    ) -> String? {
        let bytes = Array(line)
        guard let link = Self.link(bytes[...]) else { return "the record has no chain fields at its end" }
        let hash = TextBuffer(capacity: 64)
        link.covered.withUnsafeBytes { addHash(of: $0, to: hash) }
        guard hash.bytes().elementsEqual(link.hash) else {
            return "record \(link.sequence) was changed, or the key is wrong (a chain with chain_key needs --key-file)"
        }
        if report.records == 0 {
            if link.sequence == 1 && link.previous != Self.start { return "record 1 does not start a chain" }
            report.firstSequence = link.sequence
        } else {
            guard link.sequence == report.lastSequence &+ 1 else {
                return "record \(link.sequence) follows record \(report.lastSequence): missing or out of order"
            }
            guard link.previous.elementsEqual(report.lastHash.utf8) else {
                return "record \(link.sequence) does not continue record \(report.lastSequence)"
            }
        }
        if CheckpointSigner.isCheckpoint(bytes), let problem = problem(checkpoint: bytes, link, signers, &report) {
            return problem
        }
        report.records += 1
        report.lastSequence = link.sequence
        report.lastHash = String(decoding: link.hash, as: UTF8.self)
        return nil
    }

    /// Why a checkpoint is not valid, or nil.
    private func problem(
        checkpoint line: [UInt8], _ link: Link, _ signers: [CheckpointKey], _ report: inout Report
    ) -> String? {
        guard let fields = try? JSONValue.parse(line), let time = fields["time"]?.string,
            let name = fields["key"]?.string, let signature = fields["signature"]?.string
        else { return "checkpoint \(link.sequence) is malformed" }
        report.checkpoints += 1
        report.signedSequence = link.sequence
        report.signedTime = time
        if signers.isEmpty { return nil }
        guard let signer = signers.first(where: { $0.name == name }) else {
            return "checkpoint \(link.sequence) is signed with another key, \(name)"
        }
        let decoded = Base64.decode(signature.utf8)
        let message = CheckpointSigner.message(sequence: link.sequence &- 1, hash: link.previous, time: time)
        return signer.isValid(decoded ?? [], of: message)
            ? nil : "the signature of checkpoint \(link.sequence) is wrong"
    }
}
