import Moonraft
import MoonraftProgress

/// Shows the progress of a member's defragmentation. The call reports nothing until it ends, but the member's metrics
/// do.
struct DefragProgress {
    private static let interval = Duration.milliseconds(500)
    private static let copied = "moonraft_defragmented_bytes"
    private static let total = "etcd_mvcc_db_total_size_in_use_in_bytes"

    private let task: Task<Void, Never>

    init(_ endpoint: String, _ options: GlobalOptions) {
        task = Task {
            let bar = ProgressBar("Defragmenting \(endpoint)")
            defer { bar.erase() }
            guard bar.isShown, let endpoint = try? Endpoint(endpoint) else { return }
            let http = HTTPExchange(endpoint, tls: options.tls)
            while !Task.isCancelled {
                let page = try? await http.send("GET", "/metrics", timeout: options.dialTimeout)
                let metrics = MetricsPage(page?.body ?? [], names: [Self.copied, Self.total])
                // etcd does not report it. The bar then shows only the time.
                let copied = metrics.count(Self.copied)
                bar.move(to: copied ?? 0, of: copied == nil ? nil : metrics.count(Self.total))
                try? await Task.sleep(for: Self.interval)
            }
        }
    }

    /// Removes the bar, so that something else can be printed.
    func end() async {
        task.cancel()
        await task.value
    }
}
