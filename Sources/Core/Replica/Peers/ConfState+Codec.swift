// Raft's membership in bucket `meta`, key `confState`. It is stored together with the applied index.

import MoonraftFormats
import MoonraftRaftCore
import MoonraftStateMachine

extension ConfState: ProtobufRepresentable {
    package init(proto: Format_ConfState) throws(ApplyError) {
        self.init(
            voters: proto.voters, votersOutgoing: proto.votersOutgoing, learners: proto.learners,
            learnersNext: proto.learnersNext, autoLeave: proto.autoLeave)
        guard isWellFormed else { throw .malformed }
    }

    package var proto: Format_ConfState {
        .with {
            $0.voters = voters
            $0.votersOutgoing = votersOutgoing
            $0.learners = learners
            $0.learnersNext = learnersNext
            $0.autoLeave = autoLeave
        }
    }

    /// Decodes the stored form; nil when it is malformed.
    package init?(stored bytes: [UInt8]) {
        guard let state = bytes.withUnsafeBytes({ try? ConfState($0) }) else { return nil }
        self = state
    }
}
