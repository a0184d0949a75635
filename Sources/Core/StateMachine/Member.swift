import MoonraftBase
import MoonraftWire

/// A member of the cluster.
package struct Member: Hashable, Sendable {
    package var id: MemberID
    package var name: String
    package var peerURLs: [String]
    package var clientURLs: [String]
    package var isLearner: Bool

    package init(
        id: MemberID, name: String, peerURLs: [String], clientURLs: [String], isLearner: Bool = false
    ) {
        self.id = id
        self.name = name
        self.peerURLs = peerURLs
        self.clientURLs = clientURLs
        self.isLearner = isLearner
    }
}

extension Member: ProtobufRepresentable {
    /// - Throws: `malformed` for id 0.
    package init(proto: Etcdserverpb_Member) throws(ApplyError) {
        if proto.id == 0 { throw .malformed }
        self.init(
            id: MemberID(proto.id), name: proto.name, peerURLs: proto.peerUrls, clientURLs: proto.clientUrls,
            isLearner: proto.isLearner)
    }

    package var proto: Etcdserverpb_Member {
        .with {
            $0.id = id.rawValue
            $0.name = name
            $0.peerUrls = peerURLs
            $0.clientUrls = clientURLs
            $0.isLearner = isLearner
        }
    }
}
