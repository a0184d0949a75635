import MoonraftKVCodec
import MoonraftStateMachine

/// The command that a member would propose for a request, rebuilt from its operations. Tests and trials have no message.
struct RequestCommand {
    let kind: Command.Kind
    let body: [UInt8]
    let additions: Additions?

    /// A test can name any position in a branch. The positions before it are filled.
    private static let lastPosition = 1024

    /// - Parameter lease: chooses the lease for a lifetime in seconds.
    init(_ original: PluginRequest, _ requirements: RequestRequirements?, lease: (Int64) -> SharedLease) {
        var request = original
        additions = request.additions(reads: nil, requirements: requirements) { seconds, _ in lease(seconds) }
        let own = request.ops.filter { $0.author == nil && $0.kind != .leaseKey && $0.kind != .watch }
        if request.rpc != .txn, own.count == 1, own[0].isWrite {
            kind = own[0].kind == .put ? .put : .deleteRange
            body = ByteWriter.encode { Self.write(own[0], into: &$0) }
        } else {
            kind = .txn
            body = ByteWriter.encode { Self.txn(own.map { ($0.path.split(separator: ".")[...], $0) }, into: &$0) }
        }
    }

    /// The entry, with encoded requirements if there are any.
    func entry(requiring requirements: [UInt8]?) -> [UInt8] {
        let command = Command.encode(kind: kind, body: body)
        let entry = requirements.map { Command.requiring($0, for: command) } ?? command
        return additions.map { Command.adding($0.encoded, to: entry) } ?? entry
    }

    private typealias Placed = (path: ArraySlice<Substring>, op: PluginOp)

    /// Operations without a path follow the others in the branch `success`.
    private static func txn(_ ops: [Placed], depth: Int = 0, into txn: inout ByteWriter) {
        var branches: [Bool: [Int: [Placed]]] = [:]
        var unplaced: [PluginOp] = []
        for (path, op) in ops {
            let position = path.dropFirst().first.flatMap { Int($0) }
            if op.kind == .compare && path.count <= 2 {
                txn.nested(1) { compare(op, into: &$0) }
            } else if let position, (0...lastPosition).contains(position), depth + 1 < maximumTxnNesting {
                branches[path.first != "failure", default: [:]][position, default: []].append((path.dropFirst(2), op))
            } else if op.kind != .compare {
                unplaced.append(op)
            }
        }
        for (isSuccess, field) in [(true, UInt32(2)), (false, 3)] {
            let branch = branches[isSuccess] ?? [:]
            for position in 0..<(branch.keys.max() ?? -1) + 1 {
                let filler: Placed = ([], PluginOp(kind: .range, key: [0]))
                let here = branch[position] ?? [filler]
                if here.count == 1 && here[0].path.isEmpty {
                    txn.nested(field) { operation(here[0].op, into: &$0) }
                } else {
                    txn.nested(field) { $0.nested(4) { Self.txn(here, depth: depth + 1, into: &$0) } }
                }
            }
            for op in isSuccess ? unplaced : [] { txn.nested(field) { operation(op, into: &$0) } }
        }
    }

    private static func operation(_ op: PluginOp, into operation: inout ByteWriter) {
        operation.nested(op.kind == .put ? 2 : op.kind == .deleteRange ? 3 : 1) { write(op, into: &$0) }
    }

    private static func write(_ op: PluginOp, into request: inout ByteWriter) {
        request.data(1, op.key)
        request.data(2, op.kind == .put ? op.value : op.rangeEnd)
        guard op.kind == .put else { return }
        request.int64(3, op.lease)
        request.bool(5, op.ignoreValue)
    }

    private static func compare(_ op: PluginOp, into compare: inout ByteWriter) {
        compare.int64(1, Int64(op.result.rawValue))
        compare.int64(2, Int64(op.target.rawValue))
        compare.data(3, op.key)
        if op.target == .value {
            compare.message(7, op.value)
        } else {
            compare.int64(op.target == .lease ? 8 : 4 + UInt32(op.target.rawValue), op.number)
        }
        compare.data(64, op.rangeEnd)
    }
}
