// Binary messages from clients, members and name servers.

import MoonraftAdminWire
import MoonraftDNS
import MoonraftDoctor
import MoonraftKVCodec
import MoonraftRaftCore
import MoonraftStateMachine
import MoonraftWire
import NIOCore

@testable import MoonraftAPI
@testable import MoonraftDoctorCommands
@testable import MoonraftPeering
@testable import MoonraftReplica

var sampleTxn: [UInt8] {
    Txn(
        [Compare("a", "", Outcome.equal, .value("1"))],
        then: [.put(Put("b", "2")), .get(Get("a", "z")), .txn(Txn(then: [.delete(Delete("c", "d"))]))],
        else: [.put(Put("a", "1"))]
    ).message
}

var sampleWatch: [UInt8] { message { $0.message(1, [10, 1, 0x61, 18, 1, 0x7A, 24, 1, 42, 1, 0, 48, 1]) } }

func messageHarnesses() throws -> [Harness] {
    let routes = GatewayRoute.all(of: try idleServer.get().methods).sorted { $0.key < $1.key }.map(\.value)
    let txn = UInt8(try accepted(routes.firstIndex { $0.method == .txn }))
    var identity = PeerIdentity(clusterID: 1, memberID: 2, name: "a", peerURLs: ["http://a:1"], productVersion: "1.2.3")
    identity.gossip = ["plugins": ["p"]]
    var frames = ByteBuffer()
    frames.writeFrame(.ping, Array(1...8))
    let state = ConfState(voters: [1, 2], votersOutgoing: [3], learners: [4], learnersNext: [3], autoLeave: true)
    let raft: [Message.Body] = [
        .append(
            .init(previousIndex: 1, previousTerm: 1, commit: 1, entries: [Entry(index: 2, term: 1, data: [1, 2])])),
        .snapshot(.init(index: 9, term: 1, confState: state)), .heartbeat(commit: 1, round: 2),
    ]
    let messages: [PeerMessage] =
        raft.map { .raft(Message(from: 1, to: 2, term: 3, body: $0)) }
        + [.request(PeerRequest(from: 1, to: 2, term: 3, run: 4, number: 5, body: .propose([[1], [2]])))]
    let service: [UInt8] = [
        0, 1, 0x81, 0x80, 0, 0, 0, 1, 0, 0, 0, 0, 1, 0x61, 0, 0, 33, 0, 1, 0, 0, 0, 9, 0, 8, 0, 1, 0, 1, 9, 0x4B, 0xC0,
        12,
    ]
    let report = try Moonraftpb_DiagnosisReport(
        textFormatString: """
            member { ID: 1 name: 'a' responds: true state { leader: 1 } figures { time: 5 } gauges { key: 'b' value: 1 } }
            findings { check: 'no-leader' text: 'c' }
            observations {
              now { rows { name: 'd' requests_per_second: 1 busy: 0.5 } slowest { time: 5 seconds: 1 steps { seconds: 1 } } }
              watchers { behind: 2 seconds: 1 } marks { time: 5 text: 'e' }
            }
            """)
    return [
        raw("transaction", [sampleTxn]) { try RequestCheck.txn(TxnRequestView($0), maxOps: 128) },
        raw("compaction", [[8, 2]]) { _ = try CompactionRequestView($0) },
        raw("record", [[10, 1, 0x61, 16, 1, 24, 1, 32, 1]]) { _ = try KeyValueView($0) },
        raw("watch request", [sampleWatch]) { _ = try WatchRequestView($0) },
        raw("protobuf to JSON", [[txn, 10, 2, 24, 5, 16, 1, 26, 2, 18, 0]]) { input in
            let route = routes[Int(try accepted(input.first)) % routes.count]
            try route.json(ofResponse: UnsafeRawBufferPointer(rebasing: input.dropFirst())).withUnsafeBytes { json in
                var reader = JSONRequestReader(json, route.response)
                _ = try reader.next()
            }
        },
        raw(
            "JSON to protobuf",
            [[txn] + bytes(#"{"compare":[{"key":"YQ==","result":1,"version":"1e2"}],"x":[null,"\n"]}"#)]
        ) {
            let route = routes[Int(try accepted($0.first)) % routes.count]
            var reader = JSONRequestReader(UnsafeRawBufferPointer(rebasing: $0.dropFirst()), route.request)
            while try reader.next() != nil {}
        },
        raw("peer frames", [Array(frames.readableBytesView)]) { input in
            var offset = 0
            while let frame = try Frame.next(in: input, at: offset, maxBytes: 1024) { offset = frame.end }
        },
        raw(
            "greeting",
            [Hello(purpose: try accepted(PeerPurpose(rawValue: 1)), sender: identity, targetID: 3).encoded()]
        ) {
            _ = try? Hello(decoding: $0, isRejection: true)
            let sender = try Hello(decoding: $0, isRejection: false).sender
            _ = sender.peerURLs.map(PeerEndpoint.init)
        },
        raw("peer message", messages.map { $0.encoded() }) { input in
            let encoded = try PeerMessage(decoding: input).encoded()
            let again = encoded.withUnsafeBytes { try? PeerMessage(decoding: $0).encoded() }
            precondition(again == encoded, "a message changes on its way")
        },
        Harness("membership", seeds: [state.encoded]) { input in
            _ = (ChangeList(decoding: input), EntryTag(command: input))
            try accepted(ConfState(stored: input))
        },
        Harness("reports of members", seeds: [joined([report.encoded, report.encoded])]) { input in
            let reports = try parts(input).map { try $0.withUnsafeBytes(Moonraftpb_DiagnosisReport.init(decoding:)) }
            let diagnosis = Moonraftpb_DiagnoseResponse(reports: reports)
            _ = DoctorReport(diagnosis: diagnosis).text(.plain)
            _ = LoadReport(diagnosis: diagnosis, measure: .bytes, isOfHour: false).lines(.plain)
        },
        Harness("DNS response", seeds: [service]) { try check(!ServiceRecord.parse($0).isEmpty) },
    ]
}

func raw(_ name: String, _ seeds: [[UInt8]], _ run: @escaping (UnsafeRawBufferPointer) throws -> Void) -> Harness {
    Harness(name, seeds: seeds) { try $0.withUnsafeBytes(run) }
}
