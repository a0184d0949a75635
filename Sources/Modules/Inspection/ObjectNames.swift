import FoundationEssentials
import MoonraftInspectionMessages
import MoonraftKVCodec
import MoonraftMVCC
import MoonraftPluginRuntime
import MoonraftWire

/// Builds the message of a usage tree, and names the Kubernetes objects among its keys. Runs on the range thread.
struct ObjectNames {
    private static let maxNameBytes = 512
    private static let maxValueBytes = 32 << 20

    private let store: MVCCStore
    private let reader: any RecordReader
    private let secrets: SecretPrefixes?
    /// The bytes of values that may still be read. Later keys stay without a name.
    private var budget: Int

    init(store: MVCCStore, reader: any RecordReader, secrets: SecretPrefixes?, isEnabled: Bool) {
        budget = isEnabled ? Self.maxValueBytes : 0
        self.store = store
        self.reader = reader
        self.secrets = secrets
    }

    mutating func response(for tree: (root: UsageNode, hottest: [UsageNode])) -> Moonraftpb_UsageResponse {
        var response = Moonraftpb_UsageResponse()
        response.hottest = tree.hottest.map { message($0) }
        response.root = message(tree.root)
        return response
    }

    private mutating func message(_ node: UsageNode) -> Moonraftpb_UsageNode {
        var message = Moonraftpb_UsageNode()
        message.name = Data(node.name)
        message.isKey = node.isKey
        message.keys = Int64(node.usage.keys)
        message.changes = Int64(node.usage.changes)
        message.liveBytes = Int64(node.usage.liveBytes)
        message.historyBytes = Int64(node.usage.historyBytes)
        message.children = node.children.map { self.message($0) }
        message.moreChildren = Int64(node.omittedChildren)
        if node.isKey, node.usage.keys > 0, let name = object(node)?.description {
            message.object = String(decoding: name.utf8.prefix(Self.maxNameBytes), as: UTF8.self)
        }
        return message
    }

    private mutating func object(_ node: UsageNode) -> KubernetesObject? {
        // A name of the maximum length may be cut, and is then that of another key.
        guard node.usage.liveBytes <= budget, node.name.count < UsageTree.maxNameBytes,
            secrets?.cover(node.name) != true
        else { return nil }
        budget -= node.usage.liveBytes
        let value = store.withSnapshot(reader: reader) { snapshot -> Data? in
            guard let revision = node.name.withUnsafeBytes({ snapshot.metadata(of: $0) })?.revision,
                let record = snapshot.record(at: revision), let view = try? KeyValueView(record)
            else { return nil }
            return Data(view.value)
        }
        return value.flatMap { KubernetesObject(protobuf: $0) ?? KubernetesObject(json: $0) }
    }
}
