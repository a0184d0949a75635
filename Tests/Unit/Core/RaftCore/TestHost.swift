import MoonraftRaftCore

/// A message on its way, with the state machine's data if it announces a snapshot.
struct Envelope {
    var message: Message
    var data: TestMachine?

    /// Replaces a snapshot with one of the sender's present state, as a host may do if it starts the transfer late.
    mutating func restream(from sender: TestHost) {
        guard case .snapshot(let old) = message.body, message.from == sender.core.id,
            sender.machine.appliedIndex >= old.index, sender.core.snapshotBeingInstalled == nil,
            let term = sender.core.log.term(at: sender.machine.appliedIndex), term <= message.term
        else { return }
        data = sender.machine
        message.body = .snapshot(
            SnapshotMetadata(
                index: sender.machine.appliedIndex, term: term, confState: sender.machine.confState))
    }
}

/// A state machine that keeps every command, so that histories can be compared.
struct TestMachine: Equatable {
    var appliedIndex: LogIndex = 0
    var confState = ConfState()
    /// The commands that took effect, without the empty entries of new leaders.
    var commands: [String] = []
}

/// A disk that holds only what was synced.
struct TestDisk {
    var hardState = HardState()
    var snapshotIndex: LogIndex = 0
    var snapshotTerm: Term = 0
    var entries: [Entry] = []

    var lastIndex: LogIndex { snapshotIndex + UInt64(entries.count) }

    mutating func write(_ batch: PersistBatch) {
        if let snapshot = batch.snapshot {
            snapshotIndex = snapshot.index
            snapshotTerm = snapshot.term
            entries = []
        }
        write(batch.entries[...])
        if let hardState = batch.hardState { self.hardState = hardState }
    }

    mutating func write(_ new: ArraySlice<Entry>) {
        guard let first = new.first else { return }
        precondition(first.index > snapshotIndex && first.index <= lastIndex + 1)
        entries.removeSubrange(Int(first.index - snapshotIndex - 1)...)
        entries += new
    }

    mutating func compact(through index: LogIndex) {
        guard index > snapshotIndex else { return }
        let count = Int(index - snapshotIndex)
        snapshotTerm = entries[count - 1].term
        snapshotIndex = index
        entries.removeFirst(count)
    }
}

/// A host with the responsibilities listed in RaftCore.swift. Each step happens only when the test asks for it.
struct TestHost {
    let configuration: RaftConfiguration
    var core: RaftCore
    var isUp = true
    /// What survives a crash.
    var disk: TestDisk
    /// The state machine as of its last durable point.
    var checkpoint: TestMachine
    /// Batches that were handed out and are not synced, each with the data of its snapshot.
    var unsynced: [(batch: PersistBatch, data: TestMachine?)] = []
    var machine: TestMachine
    /// A durable snapshot that is not installed yet.
    var uninstalled: (metadata: SnapshotMetadata, data: TestMachine)?
    private var received: [LogIndex: TestMachine] = [:]
    /// Entries that were handed out and are not applied yet; always empty unless `appliesLater`.
    private(set) var unapplied: [Entry] = []
    /// Whether entries wait for `apply(_:)` or are applied with the `Ready`.
    var appliesLater = false

    /// Starts an initial member, or a member that will join if `initialMembers` is nil.
    init(configuration: RaftConfiguration, initialMembers: ConfState?, seed: UInt64) throws {
        self.configuration = configuration
        disk = TestDisk()
        checkpoint = TestMachine()
        if let initialMembers {
            disk.hardState = .bootstrap
            disk.snapshotIndex = 1
            disk.snapshotTerm = 1
            checkpoint.appliedIndex = 1
            checkpoint.confState = initialMembers
        }
        machine = checkpoint
        core = try Self.start(configuration, disk, checkpoint, seed)
    }

    private static func start(
        _ configuration: RaftConfiguration, _ disk: TestDisk, _ machine: TestMachine, _ seed: UInt64
    ) throws(RestoreError) -> RaftCore {
        try RaftCore(
            configuration: configuration, hardState: disk.hardState,
            confState: machine.confState,
            log: RaftLog(
                snapshotIndex: disk.snapshotIndex, snapshotTerm: disk.snapshotTerm,
                entries: disk.entries),
            appliedIndex: machine.appliedIndex, randomSeed: seed)
    }

    /// Takes a `Ready`, queues it for the disk, applies it, and returns the messages to send.
    mutating func takeReady() -> (ready: Ready, sent: [Envelope]) {
        let ready = core.takeReady()
        let sent = ready.messages.map { message in
            var envelope = Envelope(message: message)
            if case .snapshot(let metadata) = message.body {
                precondition(
                    metadata.index == machine.appliedIndex
                        && metadata.confState == machine.confState)
                envelope.data = machine
            }
            return envelope
        }
        if let batch = ready.persist {
            unsynced.append((batch, batch.snapshot.flatMap { received[$0.index] }))
            precondition(batch.snapshot == nil || unsynced.last?.data != nil)
        }
        unapplied += ready.committed
        if !appliesLater { apply() }
        return (ready, sent)
    }

    /// Applies the oldest `count` entries that were handed out, all by default.
    mutating func apply(_ count: Int = .max) {
        guard core.snapshotBeingInstalled == nil else { return }
        let due = unapplied.prefix(count)
        for entry in due { apply(entry) }
        unapplied.removeFirst(due.count)
        if let last = due.last { core.applied(to: last.index) }
    }

    mutating func step(_ envelope: Envelope) throws(StepError) {
        if case .snapshot(let metadata) = envelope.message.body {
            received[metadata.index] = envelope.data
        }
        try core.step(envelope.message)
    }

    /// Syncs the oldest `count` batches, all by default, and reports them with one call.
    mutating func persist(_ count: Int = .max) {
        let done = unsynced.prefix(count)
        guard let last = done.last else { return }
        for (batch, data) in done { write(batch, data) }
        unsynced.removeFirst(done.count)
        core.persisted(through: last.batch.sequence)
    }

    /// Installs a durable snapshot.
    mutating func install() {
        guard let (metadata, data) = uninstalled else { return }
        machine = data
        unapplied = []
        uninstalled = nil
        core.installed(snapshot: metadata)
    }

    /// Makes the state machine durable and drops the log entries that it no longer needs.
    mutating func compact(through index: LogIndex = .max) {
        guard uninstalled == nil, core.snapshotBeingInstalled == nil else { return }
        checkpoint = machine
        core.compactLog(through: min(index, machine.appliedIndex))
        disk.compact(through: core.log.snapshotIndex)
    }

    /// Stops without warning. The first `batches` unsynced batches reach the disk, and
    /// `tornEntries` entries of the one after them.
    mutating func crash(keeping batches: Int = 0, tornEntries: Int = 0) {
        for (batch, data) in unsynced.prefix(batches) { write(batch, data) }
        if let (batch, _) = unsynced.dropFirst(batches).first, batch.snapshot == nil {
            disk.write(batch.entries.prefix(tornEntries))
        }
        unsynced = []
        unapplied = []
        uninstalled = nil
        received = [:]
        isUp = false
    }

    mutating func restart(seed: UInt64) throws {
        machine = checkpoint
        core = try Self.start(configuration, disk, checkpoint, seed)
        isUp = true
    }

    private mutating func write(_ batch: PersistBatch, _ data: TestMachine?) {
        disk.write(batch)
        if let metadata = batch.snapshot, let data {
            // It is durable, so a restart begins with it whether or not it was installed.
            checkpoint = data
            uninstalled = (metadata, data)
        }
    }

    private mutating func apply(_ entry: Entry) {
        precondition(entry.index == machine.appliedIndex + 1, "applied out of order")
        machine.appliedIndex = entry.index
        switch entry.kind {
        case .normal:
            if !entry.data.isEmpty { machine.commands.append(String(decoding: entry.data, as: UTF8.self)) }
        case .configChange:
            machine.confState = core.applyConfigChange(
                try? ConfigChange(decoding: entry.data), at: entry.index)
        }
    }
}
