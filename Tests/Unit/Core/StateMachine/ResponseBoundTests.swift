// A transaction whose response would exceed its limit is executed but returns an error, and reads no more data.
// Checked with a limit of a few bytes.

import MoonraftKVCodec
import MoonraftMVCC
import Testing

@testable import MoonraftStateMachine

@Test func transactionResponsesAreBounded() throws {
    var configuration = StateMachineConfiguration()
    configuration.maxResponseBytes = 64
    let machine = Machine(configuration)
    machine.put("a", String(repeating: "v", count: 100))
    var txn = ByteWriter()
    for _ in 0..<100 { txn.nested(2) { $0.nested(1) { $0.data(1, Array("a".utf8)) } } }
    txn.nested(2) { $0.nested(2) { $0.data(1, Array("b".utf8)) } }
    let result = machine.apply(Command.encode(kind: .txn, body: txn.bytes))
    #expect(result.error == .responseTooLarge)
    #expect(result.body.isEmpty)
    #expect(result.events?.events.count == 1, "the put of the transaction stands")
}

@Test func theResponsesOfOneTurnAreBoundedTogether() {
    var configuration = StateMachineConfiguration()
    configuration.maxResponseBytes = 150
    let machine = Machine(configuration)
    machine.put("a", String(repeating: "v", count: 100))
    let errors = (0..<4).map { _ in machine.txn(Txn(then: [.get(Get("a")), .put(Put("b", ""))])).error }
    #expect(errors == [nil, nil, nil, .responseTooLarge])
}
