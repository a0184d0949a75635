import NIOCore

/// Divides a resource that requests hold for a while, such as memory. One thread at a time may use it.
///
/// Each flow is assured of a small amount, which it gets whatever the others hold. Beyond that, the flows share a larger
/// amount by fair queueing. Like the ``Scheduler``, the queue is bounded by the calls that wait in it.
package final class FairSemaphore {
    /// A part of the resource. Release it exactly once.
    package struct Permit: Sendable {
        package let flow: Flow
        fileprivate var amount: Int
        package let isAssured: Bool
    }

    private struct Waiter {
        let amount: Int
        let since: NIODeadline
        let resume: (Permit?) -> Void
    }

    /// A weight raises the assured amount by this factor at most, because all other flows wait behind that amount.
    private static let maxAssuredWeight = 2.0

    /// Permits are granted while less than this is in use. So one of any size can be, unless the limit is 0.
    package var sharedLimit: Int {
        didSet { if sharedLimit > oldValue { grant() } }
    }

    private let assuredAmount: Int
    private let assuredLimit: Int
    private var sharedInUse = 0
    private var assuredInUse = 0
    private var assuredByFlow: [Flow: Int] = [:]
    private let queue = WeightedQueue<Waiter>()
    /// Flows that have released a part of their assured amount since the last grants.
    private var relieved: [Flow] = []
    private var isGranting = false

    /// - Parameters:
    ///   - assuredAmount: for one flow of weight 1.
    ///   - assuredLimit: for all flows together.
    package init(sharedLimit: Int, assuredAmount: Int, assuredLimit: Int) {
        self.sharedLimit = sharedLimit
        self.assuredAmount = assuredAmount
        self.assuredLimit = assuredLimit
    }

    package var hasWaiters: Bool { !queue.isEmpty }

    /// Nil if the caller must ``wait(for:in:now:then:)``.
    package func acquire(_ amount: Int, for flow: Flow) -> Permit? {
        guard queue.first(of: flow) == nil else { return nil }
        return takeAssured(amount, flow)
            ?? (queue.isEmpty && sharedInUse < sharedLimit ? takeShared(amount, flow) : nil)
    }

    /// - Parameter resume: gets nil after ``endWaits(begunBefore:)``.
    package func wait(for amount: Int, in flow: Flow, now: NIODeadline, then resume: @escaping (Permit?) -> Void) {
        queue.add(Waiter(amount: amount, since: now, resume: resume), to: flow)
        grant()
    }

    package func release(_ permit: Permit) {
        change(permit, by: -permit.amount)
        guard hasWaiters else { return }
        if permit.isAssured { relieved.append(permit.flow) }
        grant()
    }

    /// Corrects a permit whose amount was an estimate.
    package func raise(_ permit: inout Permit, to amount: Int) {
        guard amount > permit.amount else { return }
        change(permit, by: amount - permit.amount)
        permit.amount = amount
    }

    /// Gives up the waits at the head of the queue that are too long.
    package func endWaits(begunBefore time: NIODeadline) {
        while queue.first.map({ $0.since < time }) == true { queue.next()?.job.resume(nil) }
    }

    private func takeAssured(_ amount: Int, _ flow: Flow) -> Permit? {
        let assured = Int(Double(assuredAmount) * min(flow.weight, Self.maxAssuredWeight))
        guard assuredByFlow[flow, default: 0] + amount <= assured, assuredInUse < assuredLimit else { return nil }
        let permit = Permit(flow: flow, amount: amount, isAssured: true)
        change(permit, by: amount)
        return permit
    }

    private func takeShared(_ amount: Int, _ flow: Flow) -> Permit {
        sharedInUse += amount
        queue.charge(flow, amount)
        return Permit(flow: flow, amount: amount, isAssured: false)
    }

    private func change(_ permit: Permit, by amount: Int) {
        guard permit.isAssured else { return sharedInUse += amount }
        assuredInUse += amount
        let held = assuredByFlow[permit.flow, default: 0] + amount
        assuredByFlow[permit.flow] = held == 0 ? nil : held
    }

    private func grant() {
        // A waiter may release its permit at once.
        if isGranting { return }
        isGranting = true
        defer { isGranting = false }
        while true {
            if let flow = relieved.popLast() {
                while let waiter = queue.first(of: flow), let permit = takeAssured(waiter.amount, flow) {
                    queue.removeFirst(of: flow)
                    waiter.resume(permit)
                }
            } else if sharedInUse < sharedLimit, let (flow, waiter) = queue.next() {
                relieved.append(flow)
                waiter.resume(takeShared(waiter.amount, flow))
            } else {
                return
            }
        }
    }
}
