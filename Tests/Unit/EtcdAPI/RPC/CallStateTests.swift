import Testing

@testable import MoonraftRPC

/// Each test feeds the events of one call to its state, and checks what the state asks for.
@Suite struct CallStateTests {
    private func unary() -> CallState {
        var call = CallState()
        call.begin(isUnary: true)
        return call
    }

    private func stream() -> CallState {
        var call = CallState()
        call.begin(isUnary: false)
        return call
    }

    /// A unary call whose handler has the whole request.
    private func called() -> CallState {
        var call = unary()
        _ = call.receiveData()
        _ = call.completeMessage(isFollowed: false, endsRequest: true)
        _ = call.endRequest(hasRest: false)
        return call
    }

    // MARK: Unary requests

    @Test func aUnaryCallIsDeliveredWithTheFrameThatEndsIt() {
        var call = unary()
        #expect(call.receiveData() == .read)
        #expect(call.completeMessage(isFollowed: false, endsRequest: true) == .deliver)
        #expect(call.finish(hasMessage: true) == .submitHeaders)
        #expect(call.finishDelivery(hasRest: false) == .nothing)
        #expect(call.endRequest(hasRest: false) == .nothing)
        #expect(call.drained() == .sendTrailers)
        #expect(call.sent(isLow: true) == false)
        #expect(call.phase == .ended(hasSent: true, requestEnded: true))
        #expect(call.close() == true)
    }

    @Test func aWholeMessageWaitsForTheEndOfTheRequest() {
        var call = unary()
        #expect(call.receiveData() == .read)
        #expect(call.completeMessage(isFollowed: false, endsRequest: false) == .hold)
        #expect(call.phase.awaitsRequest)
        #expect(call.endRequest(hasRest: true) == .deliverHeld)
        #expect(!call.phase.awaitsRequest)
    }

    @Test func aClientThatEndsBeforeItSendsIsRejected() {
        var call = unary()
        #expect(call.endRequest(hasRest: false) == .rejectEmpty)
        #expect(call.finish(hasMessage: false) == .submitTrailersOnly)
        #expect(call.phase == .ended(hasSent: false, requestEnded: true))
    }

    @Test func aRequestThatEndsInsideItsMessageIsRejected() {
        var call = unary()
        #expect(call.receiveData() == .read)
        #expect(call.endRequest(hasRest: true) == .rejectTruncated)
        var other = stream()
        #expect(other.receiveData() == .read)
        #expect(other.finishDelivery(hasRest: true) == .nothing)
        #expect(other.endRequest(hasRest: true) == .rejectTruncated)
    }

    @Test func twoMessagesOnAUnaryCallAreRejected() {
        var inOneFrame = unary()
        #expect(inOneFrame.receiveData() == .read)
        #expect(inOneFrame.completeMessage(isFollowed: true, endsRequest: true) == .reject)

        var inTwoFrames = unary()
        _ = inTwoFrames.receiveData()
        _ = inTwoFrames.completeMessage(isFollowed: false, endsRequest: false)
        #expect(inTwoFrames.receiveData() == .reject)

        var inTwoPartsOfTheLastFrame = unary()
        _ = inTwoPartsOfTheLastFrame.receiveData()
        _ = inTwoPartsOfTheLastFrame.completeMessage(isFollowed: false, endsRequest: true)
        #expect(inTwoPartsOfTheLastFrame.receiveData() == .reject)
    }

    @Test func aRejectedHeadGetsAResponseAndTheRestIsDropped() {
        var call = CallState()
        #expect(call.phase.isHead && !call.isOpen)
        call.reject()
        #expect(call.receiveData() == .drop)
        #expect(call.endRequest(hasRest: false) == .nothing)
        #expect(call.phase.requestHasEnded)
        call.begin(isUnary: true)
        #expect(call.phase == .ended(hasSent: false, requestEnded: true))
        #expect(call.close() == true)
    }

    // MARK: Streams

    @Test func aStreamDeliversMessagesUntilTheClientEnds() {
        var call = stream()
        for _ in 0..<3 {
            #expect(call.receiveData() == .read)
            #expect(call.phase.takesMessages)
            #expect(call.completeMessage(isFollowed: true, endsRequest: false) == .deliver)
            #expect(call.completeMessage(isFollowed: false, endsRequest: false) == .deliver)
            #expect(call.finishDelivery(hasRest: false) == .nothing)
        }
        #expect(call.endRequest(hasRest: false) == .halfClose)
        #expect(call.receiveData() == .drop)
        #expect(call.isOpen)
        #expect(call.close() == false)
    }

    @Test func aPausedStreamKeepsWhatComesAndDeliversItLater() {
        var call = stream()
        _ = call.receiveData()
        call.pause()
        #expect(!call.phase.takesMessages)
        #expect(call.finishDelivery(hasRest: true) == .nothing)
        #expect(call.phase.isPaused)
        #expect(call.receiveData() == .keep)
        #expect(call.resume() == true)
        #expect(call.phase.takesMessages)
        #expect(call.finishDelivery(hasRest: false) == .nothing)
        #expect(call.receiveData() == .read)
    }

    @Test func theEndOfAPausedStreamIsReportedAfterItsLastMessage() {
        var call = stream()
        call.pause()
        #expect(call.receiveData() == .keep)
        #expect(call.endRequest(hasRest: true) == .nothing)
        #expect(call.phase.requestHasEnded)
        // The handler takes one message and pauses again.
        #expect(call.resume() == true)
        call.pause()
        #expect(call.finishDelivery(hasRest: true) == .nothing)
        #expect(call.phase.isPaused)
        #expect(call.resume() == true)
        #expect(call.finishDelivery(hasRest: false) == .halfClose)
        #expect(call.resume() == false)
    }

    @Test func aPausedStreamThatEndsInsideAMessageIsRejectedWhenItResumes() {
        var call = stream()
        call.pause()
        #expect(call.endRequest(hasRest: true) == .nothing)
        #expect(call.resume() == true)
        #expect(call.finishDelivery(hasRest: true) == .rejectTruncated)
    }

    @Test func aHandlerThatPausesAndResumesWhileItRunsIsNotCalledAgainFromInside() {
        var call = stream()
        _ = call.receiveData()
        call.pause()
        #expect(call.resume() == false)
        #expect(call.phase.takesMessages)
        #expect(call.finishDelivery(hasRest: false) == .nothing)
        #expect(call.phase == .open(.reading, .none))
    }

    @Test func aUnaryCallCannotBePaused() {
        var call = unary()
        call.pause()
        #expect(call.resume() == false)
        #expect(call.receiveData() == .read)
    }

    // MARK: Responses

    @Test func aStreamSendsWaitsAndIsResumed() {
        var call = stream()
        #expect(call.send(isFull: false) == .submitHeaders)
        #expect(call.send(isFull: false) == .nothing)
        #expect(call.sent(isLow: true) == false)
        #expect(call.drained() == .wait)
        #expect(call.send(isFull: false) == .resume)
        #expect(call.drained() == .wait)
        #expect(call.finish(hasMessage: false) == .resume)
        #expect(call.drained() == .sendTrailers)
        #expect(call.drained() == .wait)
    }

    @Test func aFullQueueIsWritableAgainBelowTheLowWaterMark() {
        var call = stream()
        _ = call.send(isFull: true)
        #expect(call.phase.isFull)
        _ = call.send(isFull: false)
        #expect(call.phase.isFull)
        #expect(call.sent(isLow: false) == false)
        #expect(call.phase.isFull)
        #expect(call.sent(isLow: true) == true)
        #expect(!call.phase.isFull)
        #expect(call.sent(isLow: true) == false)
    }

    @Test func aFinishedStreamIsNotNotifiedThatItMaySendAgain() {
        var call = stream()
        _ = call.send(isFull: true)
        #expect(call.finish(hasMessage: false) == .nothing)
        #expect(call.sent(isLow: true) == false)
    }

    @Test func theResponseDropsTheRestOfTheRequest() {
        var call = stream()
        _ = call.receiveData()
        #expect(call.finish(hasMessage: false) == .submitTrailersOnly)
        #expect(!call.phase.takesMessages)
        #expect(call.finishDelivery(hasRest: true) == .nothing)
        #expect(call.receiveData() == .drop)
        #expect(!call.phase.requestHasEnded)
        #expect(call.endRequest(hasRest: true) == .nothing)
        #expect(call.phase.requestHasEnded)
    }

    // MARK: Deadlines, resets and late events

    @Test func aDeadlineEndsACallThatOwesTheClientNothingYet() {
        #expect(called().deadlineAction(hasUnsent: false) == .finish)
        var waiting = stream()
        _ = waiting.send(isFull: false)
        _ = waiting.sent(isLow: true)
        #expect(waiting.deadlineAction(hasUnsent: false) == .finish)
        _ = waiting.drained()
        #expect(waiting.deadlineAction(hasUnsent: false) == .finish)
    }

    @Test func aDeadlineDuringAHalfSentResponseResetsTheStream() {
        var call = called()
        _ = call.finish(hasMessage: true)
        _ = call.sent(isLow: false)
        #expect(call.deadlineAction(hasUnsent: true) == .reset)
        call.reset()
        #expect(call.phase == .ended(hasSent: true, requestEnded: true))
        #expect(call.deadlineAction(hasUnsent: false) == .nothing)

        var streaming = stream()
        _ = streaming.send(isFull: false)
        #expect(streaming.deadlineAction(hasUnsent: true) == .reset)
    }

    @Test func aDeadlineAfterTheStatusChangesNothing() {
        var call = called()
        _ = call.finish(hasMessage: false)
        #expect(call.deadlineAction(hasUnsent: false) == .nothing)
        _ = call.close()
        #expect(call.deadlineAction(hasUnsent: false) == .nothing)
    }

    @Test func aClientThatCancelsWasServedOnlyIfItReceivedSomething() {
        var call = called()
        #expect(!call.phase.hasSent)
        _ = call.finish(hasMessage: true)
        #expect(!call.phase.hasSent)
        _ = call.drained()
        #expect(!call.phase.hasSent)
        _ = call.sent(isLow: true)
        #expect(call.phase.hasSent)
    }

    /// Every phase that a call can be in, reached by events.
    private func everyPhase() -> [CallState] {
        var calls = [CallState(), unary(), called(), stream()]
        func add(_ call: CallState, _ event: (inout CallState) -> Void) {
            var next = call
            event(&next)
            if !calls.contains(next) { calls.append(next) }
        }
        var index = 0
        while index < calls.count {
            let call = calls[index]
            index += 1
            add(call) { $0.reject() }
            add(call) { _ = $0.receiveData() }
            if call.phase.takesMessages {
                add(call) { _ = $0.completeMessage(isFollowed: false, endsRequest: false) }
                add(call) { _ = $0.completeMessage(isFollowed: false, endsRequest: true) }
            }
            add(call) { _ = $0.finishDelivery(hasRest: false) }
            add(call) { _ = $0.endRequest(hasRest: false) }
            add(call) { $0.pause() }
            add(call) { _ = $0.resume() }
            add(call) { _ = $0.send(isFull: false) }
            add(call) { _ = $0.send(isFull: true) }
            add(call) { _ = $0.drained() }
            add(call) { _ = $0.sent(isLow: false) }
            add(call) { _ = $0.sent(isLow: true) }
            add(call) { _ = $0.finish(hasMessage: true) }
            add(call) { _ = $0.finish(hasMessage: false) }
            add(call) { $0.reset() }
            add(call) { _ = $0.close() }
        }
        return calls
    }

    @Test func aResetEndsACallInEveryPhase() {
        let phases = everyPhase()
        #expect(phases.count > 40)
        for before in phases where before.phase != .closed {
            var call = before
            call.reset()
            #expect(
                call.phase == .ended(hasSent: before.phase.hasSent, requestEnded: before.phase.requestHasEnded),
                "after \(before.phase)")
            #expect(call.receiveData() == .drop)
            #expect(call.send(isFull: false) == .nothing)
            #expect(call.finish(hasMessage: true) == .nothing)
            #expect(call.drained() == .wait)
            #expect(call.deadlineAction(hasUnsent: false) == .nothing)
            #expect(call.close() == true)
        }
    }

    @Test func aResponseToACallThatIsGoneChangesNothing() {
        for before in everyPhase() {
            var call = before
            _ = call.close()
            #expect(call.phase == .closed)
            #expect(call.send(isFull: true) == .nothing)
            #expect(call.finish(hasMessage: true) == .nothing)
            #expect(call.finish(hasMessage: false) == .nothing)
            #expect(call.resume() == false)
            #expect(call.endRequest(hasRest: true) == .nothing)
            call.begin(isUnary: true)
            call.reject()
            call.pause()
            call.reset()
            #expect(call.phase == .closed, "after \(before.phase)")
        }
    }

    /// Whatever happens, only an open call asks to submit something, and it asks for the headers once.
    @Test func headersAreSubmittedOnceInEveryOrderOfEvents() {
        for before in everyPhase() {
            var call = before
            let first = call.send(isFull: false)
            #expect((first == .submitHeaders) == (before.isOpen && !before.phase.hasResponse), "\(before.phase)")
            #expect(call.send(isFull: false) == .nothing)
            let last = call.finish(hasMessage: false)
            #expect(last == .nothing, "\(before.phase)")
            #expect(!call.isOpen)
        }
    }
}

extension CallState {
    fileprivate var isOpen: Bool { phase.isOpen }
}
