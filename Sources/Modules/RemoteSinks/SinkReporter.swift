import MoonraftBase
import MoonraftMetrics
import MoonraftPluginRuntime
import MoonraftPluginSinks
import MoonraftRemoteSinksMessages
import MoonraftThreads

/// This member's part of a call of the service Sinks. It waits for the disk and for receivers, so it needs its own thread.
struct SinkReporter: Sendable {
    private static let defaultLetters = 20
    private static let maxLetters = 1000
    /// For the dead letters of all sinks of this member.
    private static let maxLetterBytes = 2 << 20
    /// Below the timeout of a `MemberQuery`.
    private static let testTimeout = Duration.seconds(3)

    let sinks: OutboundSinks
    let member: String
    let request: Moonraftpb_SinkRequest

    func status() -> Moonraftpb_MemberSinks {
        report(about: selected) { id, report in
            let status = try sinks.status(of: id)
            report.orphaned = status.isOrphaned
            report.failing = status.isFailing
            report.waiting = status.waiting
            report.waitingBytes = UInt64(clamping: status.waitingBytes)
            if let since = status.waitingSince {
                report.ageSeconds = UInt64(max(0, timeSince1970().inSeconds - since))
            }
            report.delivered = status.delivered
            report.lastError = status.lastFailure?.reason ?? ""
            report.lastErrorTime = Int64(status.lastFailure?.time ?? 0)
            report.deadLetters = status.deadLetters
            report.replaying = status.replaying
        }
    }

    func test() -> Moonraftpb_MemberSinks {
        report(about: selected) { id, report in
            let result = try sinks.test(id, member: member, timeout: Self.testTimeout)
            report.accepted = result.isAccepted
            report.response = result.response
        }
    }

    func deadLetters() -> Moonraftpb_MemberSinks {
        let limit = request.limit == 0 ? Self.defaultLetters : min(Int(request.limit), Self.maxLetters)
        let ids = selected
        return report(about: ids) { id, report in
            let files = sinks.deadLetters(of: id)
            report.deadLetters = try files.count()
            report.letters = try files.newest(limit, maxBytes: Self.maxLetterBytes / ids.count).map { letter in
                .with {
                    $0.time = letter.time
                    $0.reason = letter.reason
                    $0.record = String(decoding: letter.record.prefix(DeadLetter.maxShownBytes), as: UTF8.self)
                    $0.recordBytes = UInt64(letter.record.count)
                }
            }
        }
    }

    func replay() -> Moonraftpb_MemberSinks {
        let orphan = SinkID(request.from)
        // Often only one member has the orphan.
        guard let id = SinkID(request.sink), sinks.ids.contains(orphan ?? id) else { return .init() }
        return report(about: [id]) { id, report in report.replaying = try sinks.replay(to: id, from: orphan) }
    }

    private var selected: [SinkID] { sinks.ids.filter { request.sink.isEmpty || "\($0)" == request.sink } }

    /// An error about one sink does not hide the others.
    private func report(
        about ids: [SinkID], _ fill: (SinkID, inout Moonraftpb_SinkReport) throws -> Void
    ) -> Moonraftpb_MemberSinks {
        var all = Moonraftpb_MemberSinks()
        var problems: [String] = []
        for id in ids {
            var report = Moonraftpb_SinkReport()
            report.sink = "\(id)"
            report.member = member
            report.receiver = sinks.receiver(of: id) ?? ""
            do {
                try fill(id, &report)
                all.sinks.append(report)
            } catch {
                problems.append((error as? SinkError)?.message ?? "\(error)")
            }
        }
        all.problem = problems.joined(separator: "; ")
        return all
    }
}

extension Moonraftpb_SinkRequest {
    func selects(member name: String) -> Bool { member.isEmpty || member == name }
}

extension PluginSet {
    /// Families about the sinks whose lines go to other systems, with the labels `plugin` and `sink`.
    func sinkMetricFamilies() -> [MetricFamily] {
        func family(
            _ metric: Metric, _ value: (SinkDelivery.State) -> Double
        ) -> MetricFamily {
            var samples: [MetricSample] = []
            for plugin in plugins where plugin.mode != .off {
                for delivery in plugin.shared.deliveries {
                    let labels = [(name: "plugin", value: plugin.id), (name: "sink", value: delivery.name)]
                    samples.append(MetricSample(labels: labels, value: value(delivery.state)))
                }
            }
            return MetricFamily(metric, samples: samples)
        }
        return [
            family(.counter("moonraft_plugin_sink_delivered_total", "Lines that another system has received.")) {
                Double($0.delivered)
            },
            family(.pluginSinkDeadLetters) {
                Double($0.deadLetters)
            },
            family(.counter("moonraft_plugin_sink_requests_total", "Attempts to send lines.")) { Double($0.requests) },
            family(.counter("moonraft_plugin_sink_failures_total", "Attempts that failed and are repeated.")) {
                Double($0.failures)
            },
            family(.gauge("moonraft_plugin_sink_waiting_lines", "Lines that wait for their receiver.")) {
                Double($0.waiting)
            },
            family(.pluginSinkWaitingBytes) { Double($0.waitingBytes) },
            family(.pluginSinkCapacityBytes) { Double($0.capacityBytes) },
            family(.pluginSinkUp) { $0.problem == nil ? 1 : 0 },
        ]
    }
}

extension Metric {
    static let pluginSinkDeadLetters = counter(
        "moonraft_plugin_sink_dead_letters_total", "Lines that were written to the dead-letter file.")
    static let pluginSinkWaitingBytes = gauge(
        "moonraft_plugin_sink_waiting_bytes", "Bytes that wait for their receiver.")
    static let pluginSinkCapacityBytes = gauge("moonraft_plugin_sink_capacity_bytes", "The most bytes that may wait.")
    static let pluginSinkUp = gauge("moonraft_plugin_sink_up", "1 while the receiver accepts lines, else 0.")
}
