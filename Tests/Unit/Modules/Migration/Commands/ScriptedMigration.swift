import MoonraftKVCodec
import MoonraftMigrationMessages
import MoonraftWire

@testable import MoonraftCommandFixture

extension [ScriptedMethod] {
    static var migration: Self { [steps, link] }

    /// The steps of a migration have no generated messages. A step shows its action, and a response is a list of the
    /// numbers in its fields from 2 on.
    private static let steps = ScriptedMethod(
        path: "/moonraftpb.Migration/Import",
        describe: { bytes in
            let actions = ["ask", "begin", "records", "accounts", "leases", "compact", "finish", "freeze", "retain"]
            let number = bytes.first == 8 ? Int(bytes.dropFirst().first ?? 0) : 0
            return actions.dropFirst(number).first ?? "unknown"
        },
        encode: { text in
            var writer = ByteWriter()
            for (field, word) in zip(UInt32(2)..., text.split(separator: " ")) { writer.int64(field, Int64(word) ?? 0) }
            return writer.bytes
        }, unscripted: nil)

    private static var link: ScriptedMethod {
        var method = ScriptedMethod(
            "moonraftpb.Migration/Link", Moonraftpb_LinkRequest.self, Moonraftpb_LinkResponse.self)
        // A link ends unless the cluster has stored its state.
        method.unscripted = { bytes in
            guard let link = try? Moonraftpb_LinkRequest(serializedBytes: bytes) else { return nil }
            return Moonraftpb_LinkResponse.with { $0.state = link.state }.encoded
        }
        return method
    }
}
