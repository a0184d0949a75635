import MoonraftText

/// Numbers and chains the audit records that one sink sends to another system, so that a gap or a change can be found
/// there. A record keeps its number even if it is lost afterwards. Confined to the sink's thread.
package final class SinkSequence {
    private let isChained: Bool
    private let sinkField: [UInt8]
    private var chain: HashChain
    private let named = TextBuffer()
    private var headFile: ChainHeadFile?
    /// Version 0.6 keeps only the number, in a file of its own. It is written at the end, for a rollback.
    private var numberFile: AtomicFile?
    private var saved: UInt64 = 0

    /// What ``add(_:to:)`` adds to a line, at most.
    package static func addedBytes(_ options: SinkOptions) -> Int {
        let number = #","seq":"#.utf8.count + ChainHeadFile.digits
        guard options.isChained else { return number }
        let name = options.owner.utf8.count + options.path.utf8.count
        return number + #","sink":"/","prev":"","hash":"""#.utf8.count + name + 2 * HashChain.start.count
    }

    /// - Parameter directory: nil if the chain need not survive a restart.
    package init(_ options: SinkOptions, directory: String?) throws(SinkError) {
        isChained = options.isChained
        // Several sinks of a member can end in one log store.
        sinkField = Array((",\"sink\":" + "\(options.owner)/\(options.path)".quotedForJSON).utf8)
        chain = HashChain(key: options.chainKey)
        guard let directory else { return }
        let name = "\(options.owner)+\(options.path)"
        let headFile = try ChainHeadFile(AtomicFile(directory: directory, name: ".sent-\(name)"))
        chain.resume(after: headFile.head)
        let numberFile = AtomicFile(directory: directory, name: ".sequence-\(name)")
        if let text = try numberFile.read(maximum: 64) {
            guard let number = UInt64(text.dropLast()), number < 1 << 62 else {
                throw SinkError("\(numberFile.path): not a sequence number; remove the file")
            }
            if number > chain.sequence { chain.resume(after: HashChain.Head(sequence: number)) }
            self.numberFile = numberFile
        }
        self.headFile = headFile
        saved = chain.sequence
    }

    package func close() {
        let text = TextBuffer()
        text.add(padded: Int64(clamping: chain.sequence), ChainHeadFile.digits)
        try? numberFile?.replace(String(decoding: text.bytes(), as: UTF8.self) + "\n")
    }

    /// Adds a JSON object with at least one field to `out`, with the next number and the chain fields at its end.
    package func add(_ line: UnsafeRawBufferPointer, to out: TextBuffer) {
        let fields = UnsafeRawBufferPointer(rebasing: line.dropLast())
        if isChained {
            named.clear(keeping: 1 << 20)
            named.add(fields)
            named.add(sinkField)
            named.add("}")
            _ = chain.append(named.bytes(), to: out)
        } else {
            chain.resume(after: HashChain.Head(sequence: chain.sequence + 1))
            out.add(fields)
            out.add(",\"seq\":")
            out.add(decimal: chain.sequence)
            out.add("}")
        }
    }

    /// Syncs the last number. Call it before the lines can be sent, or a crash would give their numbers to other
    /// records.
    package func save() throws(SinkError) {
        guard saved != chain.sequence else { return }
        try headFile?.save(chain.head, isSynced: true)
        saved = chain.sequence
    }
}
