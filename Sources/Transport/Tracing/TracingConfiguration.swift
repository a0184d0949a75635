/// The section `tracing` of the settings.
package struct TracingConfiguration: Equatable, Sendable {
    package var isEnabled = false
    package var address = "localhost:4317"
    package var serviceName = "etcd"
    /// Empty means the member's name.
    package var instanceID = ""
    package var samplesPerMillion = 0

    package init() {}
}
