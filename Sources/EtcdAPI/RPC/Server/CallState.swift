/// The state of one call: how much of its request has been read, and how much of its response has been sent.
///
/// Each event is a method. It changes the state and returns what `ServerCall` must do. Nothing here does I/O.
///
///     head ─ begin ─► open ─ finish ─► finishing ─ last byte ─► ended ─ close ─► closed
///       │              └─ finish without a message, or reset ─────▲
///       └─ reject ────────────────────────────────────────────────┘
///
/// An event can come too late, for example a response to a call that the client has cancelled. It then changes nothing.
struct CallState: Equatable {
    private(set) var phase = CallPhase.head
}

// MARK: The request

extension CallState {
    /// The header block is complete and names a method.
    mutating func begin(isUnary: Bool) {
        guard phase == .head else { return }
        phase = .open(isUnary ? .awaitingMessage : .reading, .none)
    }

    /// The header block is complete and the request is rejected. A status or a reset is submitted instead of calling a
    /// handler.
    mutating func reject() {
        guard phase == .head else { return }
        phase = .ended(hasSent: false, requestEnded: false)
    }

    enum DataAction {
        /// Look for whole messages, then call `finishDelivery`.
        case read
        /// Keep the bytes until the handler resumes. The client may send no more than fits the window.
        case keep
        case drop
        /// A unary call got more than one message.
        case reject
    }

    /// A part of a DATA frame has arrived.
    mutating func receiveData() -> DataAction {
        switch phase {
        case .open(.awaitingMessage, _):
            return .read
        case .open(.reading, let response):
            phase = .open(.delivering(isPaused: false, hasEnded: false), response)
            return .read
        case .open(.paused, _), .open(.delivering, _):
            return .keep
        case .open(.awaitingEnd, _), .open(.complete(hasEnded: false), _):
            return .reject
        case .head, .open(.complete(hasEnded: true), _), .finishing, .ended, .closed:
            return .drop
        }
    }

    enum MessageAction {
        case deliver
        /// Keep the message until the client ends the request.
        case hold
        /// A unary call got more than one message.
        case reject
    }

    /// A message of the request is complete; the phase takes messages.
    ///
    /// - Parameters:
    ///   - isFollowed: more bytes have arrived after it.
    ///   - endsRequest: the client ends the request with this DATA frame.
    mutating func completeMessage(isFollowed: Bool, endsRequest: Bool) -> MessageAction {
        guard case .open(.awaitingMessage, let response) = phase else { return .deliver }
        if isFollowed { return .reject }
        phase = .open(endsRequest ? .complete(hasEnded: false) : .awaitingEnd, response)
        return endsRequest ? .deliver : .hold
    }

    enum EndAction {
        case nothing
        /// Call the unary handler with the message that was held.
        case deliverHeld
        /// Notify the handler that the client has sent everything.
        case halfClose
        /// The request ends inside a message.
        case rejectTruncated
        /// A unary call got no message.
        case rejectEmpty
    }

    /// The handler has returned, and no whole message is left that it would take.
    ///
    /// - Parameter hasRest: bytes of the request are left.
    mutating func finishDelivery(hasRest: Bool) -> EndAction {
        guard case .open(.delivering(let isPaused, let hasEnded), let response) = phase else { return .nothing }
        if isPaused {
            phase = .open(.paused(hasEnded: hasEnded), response)
            return .nothing
        }
        phase = .open(.reading, response)
        return hasEnded ? endRequest(hasRest: hasRest) : .nothing
    }

    /// The client has ended the request, and all of it has arrived.
    ///
    /// - Parameter hasRest: bytes of the request are left that no handler has taken.
    mutating func endRequest(hasRest: Bool) -> EndAction {
        switch phase {
        case .head, .closed:
            return .nothing
        case .open(.delivering(let isPaused, _), let response):
            phase = .open(.delivering(isPaused: isPaused, hasEnded: true), response)
            return .nothing
        case .open(.paused, let response):
            phase = .open(.paused(hasEnded: true), response)
            return .nothing
        case .open(let request, let response):
            phase = .open(.complete(hasEnded: true), response)
            switch request {
            case .awaitingMessage: return hasRest ? .rejectTruncated : .rejectEmpty
            case .awaitingEnd: return .deliverHeld
            case .reading: return hasRest ? .rejectTruncated : .halfClose
            case .delivering, .paused, .complete: return .nothing
            }
        case .finishing(let hasSent, _):
            phase = .finishing(hasSent: hasSent, requestEnded: true)
            return .nothing
        case .ended(let hasSent, _):
            phase = .ended(hasSent: hasSent, requestEnded: true)
            return .nothing
        }
    }

    /// The handler of a stream wants no messages for now.
    mutating func pause() {
        switch phase {
        case .open(.reading, let response):
            phase = .open(.paused(hasEnded: false), response)
        case .open(.delivering(_, let hasEnded), let response):
            phase = .open(.delivering(isPaused: true, hasEnded: hasEnded), response)
        default:
            break
        }
    }

    /// The handler wants messages again. If true, deliver those that were kept, then call `finishDelivery`.
    mutating func resume() -> Bool {
        switch phase {
        case .open(.paused(let hasEnded), let response):
            phase = .open(.delivering(isPaused: false, hasEnded: hasEnded), response)
            return true
        case .open(.delivering(_, let hasEnded), let response):
            // The loop that called the handler continues.
            phase = .open(.delivering(isPaused: false, hasEnded: hasEnded), response)
            return false
        default:
            return false
        }
    }
}

// MARK: The response

extension CallState {
    enum SendAction {
        case nothing
        /// Submit the response headers; the queue follows them.
        case submitHeaders
        /// Send a trailers-only response.
        case submitTrailersOnly
        /// Notify the connection that there is something to send again.
        case resume
    }

    /// A message is in the queue, and others may follow.
    ///
    /// - Parameter isFull: the queue is above the high-water mark.
    mutating func send(isFull: Bool) -> SendAction {
        guard case .open(let request, let response) = phase else { return .nothing }
        switch response {
        case .none:
            phase = .open(request, .sending(hasSent: false, isFull: isFull))
            return .submitHeaders
        case .sending(let hasSent, let wasFull):
            phase = .open(request, .sending(hasSent: hasSent, isFull: isFull || wasFull))
            return .nothing
        case .waiting:
            phase = .open(request, .sending(hasSent: true, isFull: isFull))
            return .resume
        }
    }

    /// The status is known.
    ///
    /// - Parameter hasMessage: the only message of the response has just been queued.
    mutating func finish(hasMessage: Bool) -> SendAction {
        guard case .open(let request, let response) = phase else { return .nothing }
        let requestEnded = request.hasEnded
        switch response {
        case .none:
            if hasMessage {
                phase = .finishing(hasSent: false, requestEnded: requestEnded)
                return .submitHeaders
            }
            phase = .ended(hasSent: false, requestEnded: requestEnded)
            return .submitTrailersOnly
        case .sending(let hasSent, _):
            phase = .finishing(hasSent: hasSent, requestEnded: requestEnded)
            return .nothing
        case .waiting:
            phase = .finishing(hasSent: true, requestEnded: requestEnded)
            return .resume
        }
    }

    enum RestAction {
        /// Send the status.
        case sendTrailers
        /// There is nothing to send until `send` or `finish` returns `resume`.
        case wait
    }

    /// The queue is empty.
    mutating func drained() -> RestAction {
        switch phase {
        case .finishing(let hasSent, let requestEnded):
            phase = .ended(hasSent: hasSent, requestEnded: requestEnded)
            return .sendTrailers
        case .open(let request, .sending):
            phase = .open(request, .waiting)
            return .wait
        default:
            return .wait
        }
    }

    /// Bytes of the queue have gone to the socket.
    ///
    /// - Parameter isLow: the queue is below the low-water mark.
    /// - Returns: whether to notify the handler that it may send again.
    mutating func sent(isLow: Bool) -> Bool {
        switch phase {
        case .open(let request, .sending(_, let isFull)):
            phase = .open(request, .sending(hasSent: true, isFull: isFull && !isLow))
            return isFull && isLow
        case .finishing(_, let requestEnded):
            phase = .finishing(hasSent: true, requestEnded: requestEnded)
        case .ended(_, let requestEnded):
            phase = .ended(hasSent: true, requestEnded: requestEnded)
        case .head, .open, .closed:
            break
        }
        return false
    }

    /// The server resets the stream and drops its queue.
    mutating func reset() {
        if case .closed = phase { return }
        phase = .ended(hasSent: phase.hasSent, requestEnded: phase.requestHasEnded)
    }

    enum DeadlineAction {
        case nothing
        /// Finish with DeadlineExceeded.
        case finish
        /// The client has not read the response. A status would have to wait behind it.
        case reset
    }

    /// What to do now that the deadline of the call has passed.
    func deadlineAction(hasUnsent: Bool) -> DeadlineAction {
        switch phase {
        case .head, .closed: .nothing
        case .open(_, .none), .open(_, .waiting): .finish
        case .open(_, .sending): hasUnsent ? .reset : .finish
        case .finishing: .reset
        case .ended: hasUnsent ? .reset : .nothing
        }
    }

    /// The stream is gone. Returns whether the call had sent its status or been reset before.
    mutating func close() -> Bool {
        defer { phase = .closed }
        switch phase {
        case .head, .open: return false
        case .finishing, .ended, .closed: return true
        }
    }
}

/// The phase of a call. `CallState` moves from one phase to the next; combinations that cannot occur have no case.
enum CallPhase: Equatable {
    /// The header block of the request is not complete.
    case head
    /// The call has no status yet.
    case open(Request, Response)
    /// The status is known and follows the messages in the queue. The rest of the request is dropped.
    case finishing(hasSent: Bool, requestEnded: Bool)
    /// The status or a reset has been submitted.
    case ended(hasSent: Bool, requestEnded: Bool)
    /// The stream is gone.
    case closed

    /// The client's half of an open call.
    enum Request: Equatable {
        /// Unary: the message is not complete.
        case awaitingMessage
        /// Unary: the message is complete. The handler gets it when the client ends the request.
        case awaitingEnd
        /// Stream: the handler takes each message as it arrives.
        case reading
        /// Stream: the handler is running.
        case delivering(isPaused: Bool, hasEnded: Bool)
        /// Stream: the handler takes no messages for now, so they are kept.
        case paused(hasEnded: Bool)
        /// The handler has the whole request. `hasEnded` is false while the last DATA frame is still arriving.
        case complete(hasEnded: Bool)
    }

    /// The server's half of an open call.
    enum Response: Equatable {
        /// Nothing has been submitted.
        case none
        /// The queue holds messages. `isFull`: it went above the high-water mark and not yet below the low one.
        case sending(hasSent: Bool, isFull: Bool)
        /// All queued messages have been sent. The connection must be notified of the next one.
        case waiting
    }
}

extension CallPhase {
    /// Whether a message or a status can still be sent.
    var isOpen: Bool { if case .open = self { true } else { false } }

    var isHead: Bool { if case .head = self { true } else { false } }

    var isPaused: Bool { if case .open(.paused, _) = self { true } else { false } }

    /// Whether the handler should stop sending for now.
    var isFull: Bool { if case .open(_, .sending(_, isFull: true)) = self { true } else { false } }

    /// Whether the status or a reset has been submitted.
    var hasEnded: Bool { if case .ended = self { true } else { false } }

    /// Whether the response headers have been submitted.
    var hasResponse: Bool {
        switch self {
        case .head, .open(_, .none): false
        default: true
        }
    }

    /// Whether a unary call has not received its whole request.
    var awaitsRequest: Bool {
        switch self {
        case .open(.awaitingMessage, _), .open(.awaitingEnd, _): true
        default: false
        }
    }

    /// Whether the next message of the request may go to the handler.
    var takesMessages: Bool {
        switch self {
        case .open(.awaitingMessage, _), .open(.delivering(isPaused: false, _), _): true
        default: false
        }
    }

    /// Whether the client has received any part of a message.
    var hasSent: Bool {
        switch self {
        case .head, .closed, .open(_, .none): false
        case .open(_, .sending(let hasSent, _)), .finishing(let hasSent, _), .ended(let hasSent, _): hasSent
        case .open(_, .waiting): true
        }
    }

    var requestHasEnded: Bool {
        switch self {
        case .head, .closed: false
        case .open(let request, _): request.hasEnded
        case .finishing(_, let requestEnded), .ended(_, let requestEnded): requestEnded
        }
    }
}

extension CallPhase.Request {
    var hasEnded: Bool {
        switch self {
        case .awaitingMessage, .awaitingEnd, .reading: false
        case .delivering(_, let hasEnded), .paused(let hasEnded), .complete(let hasEnded): hasEnded
        }
    }
}

/// The request bytes of a call that no handler has taken.
struct CallInput {
    /// Each gRPC message follows a flag and its length.
    static let prefixBytes = 5
    /// A larger buffer is freed when it becomes empty.
    private static let keptCapacity = 8192

    /// An incomplete message, one that waits for the end of the request, or whole messages while the handler is paused.
    var bytes: [UInt8] = []
    /// Bytes received while the handler took no messages. They still count towards the stream's window.
    var unconsumedBytes = 0
    /// Messages with the compressed flag are gzip members.
    var isGzip = false
    /// Whether a task of the scheduler will deliver the next messages.
    var isScheduled = false

    /// The length of the first message; nil before its prefix is complete.
    var announcedLength: Int? {
        bytes.count < Self.prefixBytes ? nil : bytes[1..<Self.prefixBytes].reduce(0) { $0 << 8 | Int($1) }
    }

    mutating func removeAll() {
        if bytes.capacity > Self.keptCapacity { bytes = [] } else { bytes.removeAll(keepingCapacity: true) }
    }
}
