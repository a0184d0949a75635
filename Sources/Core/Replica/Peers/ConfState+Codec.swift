// Raft's membership in bucket `meta`, key `confState`. It is stored together with the applied index.

import MoonraftBase
import MoonraftFormats
import MoonraftRaftCore
import MoonraftStateMachine

extension ConfState: ProtobufRepresentable {
    package init(proto: Format_ConfState) throws(ApplyError) {
        self.init(
            voters: proto.voters.map { MemberID($0) }, votersOutgoing: proto.votersOutgoing.map { MemberID($0) },
            learners: proto.learners.map { MemberID($0) },
            learnersNext: proto.learnersNext.map { MemberID($0) }, autoLeave: proto.autoLeave)
        guard isWellFormed else { throw .malformed }
    }

    package var proto: Format_ConfState {
        .with {
            $0.voters = voters.map(\.rawValue)
            $0.votersOutgoing = votersOutgoing.map(\.rawValue)
            $0.learners = learners.map(\.rawValue)
            $0.learnersNext = learnersNext.map(\.rawValue)
            $0.autoLeave = autoLeave
        }
    }

    /// Decodes the stored form; nil when it is malformed.
    package init?(stored bytes: [UInt8]) {
        guard let state = bytes.withUnsafeBytes({ try? ConfState($0) }) else { return nil }
        self = state
    }
}
