import Foundation
import MoonraftWire
import Testing

@Suite struct KubernetesObjectTests {
    /// The envelope with apiVersion and kind, then the object: its metadata with name, generateName and namespace, and a spec.
    private let pod = Data(
        "k8s\0\n\t\n\u{2}v1\u{12}\u{3}Pod\u{12}\u{13}\n\u{d}\n\u{3}web\u{12}\0\u{1a}\u{4}shop\u{12}\u{2}\u{8}\u{1}".utf8
    )

    @Test func aBuiltInObjectHasItsKindNamespaceAndName() {
        #expect(KubernetesObject(protobuf: pod)?.description == "Pod shop/web")
        #expect(KubernetesObject(protobuf: pod)?.apiVersion == "v1")
    }

    @Test func aTruncatedOrEncryptedObjectHasNoName() {
        #expect(KubernetesObject(protobuf: pod.dropLast()) == nil)
        #expect(KubernetesObject(protobuf: Data("k8s:enc:aescbc:v1:key:".utf8)) == nil)
    }

    @Test func aCustomResourceIsJSONWithAVersionAndAKind() {
        func name(_ text: String) -> String? { KubernetesObject(json: Data(text.utf8))?.description }
        #expect(
            name(#"{"apiVersion":"a/v1","kind":"Zone","metadata":{"labels":{},"name":"eu"},"spec":[1]}"#) == "Zone eu")
        #expect(name(#"{"kind":"fruit"}"#) == nil)
    }
}
