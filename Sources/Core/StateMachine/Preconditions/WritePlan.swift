import MoonraftKVCodec
import MoonraftMVCC

/// The operations that a command will run, known before its first write. Its slices point into the entry.
struct WritePlan {
    private enum Operation {
        case put(PutRequestView)
        case delete([UInt8], [UInt8])
        case read
    }

    /// The command's own operations in order, with their paths in a transaction.
    private var own: [(path: String, operation: Operation)] = []
    /// All writes that plugins have added, and whether each one runs.
    private var writeSet: [AddedWriteView] = []
    private var isRunning: [Bool] = []
    /// False if the command is a transaction that takes its failure branch.
    private(set) var succeeds = true

    /// Call it outside a transaction of the store.
    ///
    /// - Throws: `malformed`.
    init(
        _ machine: StateMachine, _ kind: Command.Kind, _ body: UnsafeRawBufferPointer, _ writes: [AddedWriteView] = []
    ) throws(ApplyError) {
        switch kind {
        case .put: own = [("", .put(try decode(body, as: PutRequestView.init)))]
        case .deleteRange:
            let request = try decode(body, as: DeleteRangeRequestView.init)
            own = [("", .delete(request.key.array, request.rangeEnd.array))]
        case .txn:
            let request = try decode(body) { (bytes) throws(DecodeError) in try TxnRequestView(bytes) }
            var branches: [Bool] = []
            machine.store.begin(reader: machine.reader)
            machine.evaluate(request, &branches)
            machine.store.commit()
            succeeds = branches[0]
            var rest = branches[...]
            add(request, &rest, at: "")
        case .leaseRevoke:
            own =
                (machine.lessor.lease(try NumberFields(body)[1])?.sortedKeys(noting: machine.store.noteProgress) ?? [])
                .map { ("", .delete($0, [])) }
        default: break
        }
        let paths = writes.allSatisfy(\.path.isEmpty) ? [] : paths
        writeSet = writes
        isRunning = writes.map { $0.path.isEmpty || paths.contains(String(decoding: $0.path, as: UTF8.self)) }
    }

    private mutating func add(_ request: TxnRequestView, _ branches: inout ArraySlice<Bool>, at start: String) {
        let branch = branches.first == true ? "success." : "failure."
        for (index, operation) in request.taken(&branches).enumerated() {
            let path = start + branch + String(index)
            switch operation {
            case .put(let put): own.append((path, .put(put)))
            case .deleteRange(let delete): own.append((path, .delete(delete.key.array, delete.rangeEnd.array)))
            case .txn(let nested): add(nested, &branches, at: path + ".")
            case .range, .none: own.append((path, .read))
            }
        }
    }

    /// The paths of the command's own operations that run.
    var paths: Set<String> { Set(own.map(\.path)) }

    /// The added writes that run.
    var added: [AddedWriteView] { isRunning.contains(false) ? running(among: writeSet.count) : writeSet }

    private func running(among count: Int) -> [AddedWriteView] {
        zip(writeSet.prefix(count), isRunning).filter(\.1).map(\.0)
    }

    /// The puts of the command that run.
    var puts: [PutRequestView] {
        own.compactMap { if case .put(let put) = $0.operation { put } else { nil } }
    }

    func runs(_ position: OperationPosition) -> Bool {
        switch position {
        case .own(let path): path.isEmpty || own.contains { $0.path == path }
        case .added(let index): isRunning.indices.contains(index) && isRunning[index]
        }
    }

    /// What the command does, or what it has done when it reaches an operation.
    ///
    /// - Parameter interval: leaves out the puts of other keys. Their values are then kept too.
    func forecast(before position: OperationPosition? = nil, in interval: KeyInterval? = nil) -> WriteForecast {
        var own = own[...]
        var addedCount = writeSet.count
        switch position {
        case .own(let path)?:
            own = own.prefix { $0.path != path }
            addedCount = 0
        case .added(let index)?: addedCount = max(index, 0)
        case nil: break
        }
        var forecast = WriteForecast()
        for (_, operation) in own {
            switch operation {
            case .put(let put) where interval?.contains(put.key.array) ?? true:
                forecast.put(put, keepsValue: interval != nil)
            case .delete(let key, let rangeEnd): forecast.delete(key, rangeEnd)
            case .put, .read: break
            }
        }
        for write in running(among: addedCount).withoutOverwritten {
            if write.value == nil {
                forecast.delete(write.key.array, write.rangeEnd.array)
            } else if interval?.contains(write.key.array) ?? true {
                forecast.put(write)
            }
        }
        forecast.settle()
        return forecast
    }
}
