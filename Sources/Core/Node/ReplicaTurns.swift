// Decides which thread runs the replica's turns.
//
// One thread at a time owns the replica, but not always the same one: a thread that brings input runs the turn itself
// when no other thread is running one. A lone client's put therefore stays on its event loop from the socket to the
// response, and a peer's message stays on the transport's loop. Each thread that need not be woken saves 25 to 35 µs.
//
// If another thread is running a turn, the input stays in the mailbox, and that thread checks the mailbox again
// before it returns. The replica's own thread runs turns that are due by the clock, inputs that take long, and
// turns that would keep a helping thread too long from its own work.

import MoonraftBase
import MoonraftReplica
import MoonraftThreads
import Synchronization

/// Makes the calling event loop run a turn at the end of its current round. One turn then handles everything that
/// the round brought. Called on that loop.
package protocol TurnScheduler: AnyObject {
    func scheduleTurn()
    /// The same for a proposal, which the scheduler passes to `Node.submit` before that turn.
    func schedule(_ proposal: Proposal)
}

/// The replica's mailbox, and the lock that a thread holds while it runs a turn.
final class ReplicaTurns: Sendable {
    private let mailbox: Mailbox<ReplicaInput>
    private let owned = Mutex<Owned>(Owned())
    /// Whether the next turn belongs to the replica's own thread: a reserved input arrived, or the replica is
    /// stopping.
    private let isReserved = Atomic<Bool>(false)
    /// When the replica's thread wakes up by itself.
    private let wakeTime = Atomic(Instant.distantPast)

    private struct Owned: ~Copyable {
        // Not checked by the compiler: ReplicaDriver is a class without locks and is only used under the mutex.
        nonisolated(unsafe) var loop: ReplicaDriver?
    }

    /// The maximum number of turns in a row that a helping thread runs before the replica's own thread takes over.
    private static let helpingTurns = 8
    /// The replica's thread is woken for a new deadline only if it is at least this much earlier than its planned
    /// wake-up.
    private static let wakeSlack: Duration = .milliseconds(2)

    init(mailbox: Mailbox<ReplicaInput>) { self.mailbox = mailbox }

    // MARK: Input

    /// Adds an input that only the replica's own thread may handle, because it takes long or stops the replica.
    func postReserved(_ input: ReplicaInput) {
        isReserved.store(true, ordering: .sequentiallyConsistent)
        mailbox.post(input)
    }

    /// Adds a request unless the mailbox is full. The scheduler's event loop runs the turn; without a scheduler the
    /// replica's thread does.
    ///
    /// - Parameter isCritical: for renewals of leases and the questions of an operator, which a flood of writes must not displace.
    func offer(_ input: ReplicaInput, _ scheduler: (any TurnScheduler)?, isCritical: Bool = false) -> Bool {
        guard mailbox.offer(input, wakes: scheduler == nil, isCritical: isCritical) else { return false }
        scheduler?.scheduleTurn()
        return true
    }

    /// Adds messages of a peer as far as the mailbox has room.
    ///
    /// - Returns: how many were added.
    func offer(_ messages: [PeerMessage], _ scheduler: (any TurnScheduler)?) -> Int {
        let added = mailbox.offer(messages, wakes: scheduler == nil) { .received($0) }
        if added > 0 { scheduler?.scheduleTurn() }
        return added
    }

    // MARK: Turns

    /// Runs turns until the mailbox is empty. Returns at once if another thread is running one. Any thread, with no
    /// lock held.
    func help() {
        for _ in 0..<Self.helpingTurns {
            // This fence comes after the lock's release in the last round and before the next attempt to take it. So
            // either this thread sees an input that another thread added, or that thread finds the lock free.
            atomicMemoryFence(ordering: .sequentiallyConsistent)
            if mailbox.isEmpty { return }
            if isReserved.load(ordering: .relaxed) { break }
            let isOwner: Void? = owned.withLockIfAvailable { owned in
                guard let loop = owned.loop else { return }
                loop.turn()
                if loop.isStopping {
                    isReserved.store(true, ordering: .sequentiallyConsistent)
                    mailbox.wakeConsumer()
                }
                let next = loop.nextWake
                if next + Self.wakeSlack < wakeTime.load(ordering: .relaxed) {
                    wakeTime.store(next, ordering: .relaxed)
                    mailbox.wakeConsumer()
                }
            }
            if isOwner == nil { return }
        }
        mailbox.wakeConsumer()
    }

    /// The replica thread's main loop. Returns after the stop.
    func run(_ loop: sending ReplicaDriver) {
        nonisolated(unsafe) let given = loop
        var isStopping = owned.withLock { owned in
            given.begin()
            owned.loop = given
            wakeTime.store(given.nextWake, ordering: .relaxed)
            return given.isStopping
        }
        while !isStopping {
            mailbox.wait(until: wakeTime.load(ordering: .relaxed))
            isStopping = owned.withLock { owned in
                guard let loop = owned.loop else { return true }
                // Another thread may have run the last turn.
                if loop.isStopping { return true }
                isReserved.store(false, ordering: .sequentiallyConsistent)
                loop.turn()
                wakeTime.store(loop.nextWake, ordering: .relaxed)
                return loop.isStopping
            }
        }
        owned.withLock { owned in
            owned.loop = nil
            given.finish()
        }
    }
}

/// An event loop that can run turns. Any thread.
package protocol TurnLoop: AnyObject, Sendable {
    /// Makes the loop call `Node.runTurns`.
    func wakeForTurn()
}

/// The loops that send what a sync releases. Such a loop must wake up after the sync anyway, so it runs the next turn
/// too. The state of the replica then stays in the cache of one core. Without a loop, the log thread runs that turn.
package struct TurnLoops: Sendable {
    /// The loop of all clients; nil if there are several.
    var clients: (any TurnLoop)?
    /// The loop of the connections to other members.
    var peers: (any TurnLoop)?

    package init(clients: (any TurnLoop)? = nil, peers: (any TurnLoop)? = nil) {
        self.clients = clients
        self.peers = peers
    }

    /// Whether the calling thread may write the log itself, which saves two wake-ups. It can do nothing else meanwhile.
    ///
    /// - Parameter hasOtherWork: whether other requests or inputs are waiting.
    static func mayWaitForDisk(isLogIdleAndQuick: Bool, hasPeers: Bool, hasOtherWork: Bool) -> Bool {
        // Any sync can be the first slow one. In a cluster, heartbeats, reads and renewals must go on meanwhile.
        isLogIdleAndQuick && !hasPeers && !hasOtherWork
    }
}
