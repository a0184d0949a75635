import MoonraftFormats

/// What the state of a job has beyond that of a timer.
package struct JobState: Equatable, Sendable, ProtobufRepresentable {
    /// Something that a job has reported about a key.
    package struct Finding: Equatable, Sendable {
        /// The longest key and the longest text. Longer ones are cut.
        package static let maxBytes = 256

        package var key: [UInt8]
        package var text: String

        package init(key: [UInt8], text: String) {
            self.key = key
            self.text = text
        }
    }

    package static let maxArgumentBytes = 4096
    /// Further findings of a run are only counted.
    package static let maxFindings = 100

    /// The number of the last run, from 1.
    package var run: UInt64 = 0
    /// JSON text from the operator; empty if there is none.
    package var arguments: [UInt8] = []
    /// The revision of the store when that run began. In a job that repairs one missed end after the other, that of the last one.
    package var revision: Int64 = 0
    /// The version of the plugin that began the last complete run; empty if there was none.
    package var completedVersion = ""
    package var isCancelled = false
    /// Whether the hooks may have missed writes since the run began: the plugin was not enforced, or an entry has bypassed
    /// the derivation.
    package var isOutdated = false
    /// Why the next step has failed; empty if it has not.
    package var failure = ""
    package var findingCount: UInt64 = 0
    /// A step carries only its own findings. The table adds them to those of the run.
    package var findings: [Finding] = []
    /// What the run builds; nil once its prefixes have keys of others.
    package var derivation: Derivation?

    package init() {}

    package init(proto: Format_JobState) throws(ApplyError) {
        guard proto.arguments.count <= Self.maxArgumentBytes, proto.findings.count <= Self.maxFindings else {
            throw .malformed
        }
        run = proto.run
        arguments = Array(proto.arguments)
        revision = proto.revision
        completedVersion = proto.completedVersion
        isCancelled = proto.isCancelled
        isOutdated = proto.isOutdated
        failure = proto.failure
        findingCount = proto.findingCount
        derivation = proto.hasDerivation ? Derivation(proto: proto.derivation) : nil
        findings = proto.findings.map { Finding(key: Array($0.key), text: $0.text) }
    }

    package var proto: Format_JobState {
        .with {
            $0.run = run
            $0.arguments = .init(arguments)
            $0.revision = revision
            $0.completedVersion = completedVersion
            $0.isCancelled = isCancelled
            $0.isOutdated = isOutdated
            $0.failure = failure
            $0.findingCount = findingCount
            if let derivation { $0.derivation = derivation.proto }
            $0.findings = findings.map { finding in
                .with {
                    $0.key = .init(finding.key)
                    $0.text = finding.text
                }
            }
        }
    }
}
