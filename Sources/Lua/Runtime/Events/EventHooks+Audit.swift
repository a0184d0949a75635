import CMoonraftLua
import MoonraftBase

extension EventHooks {
    /// Whether every required plugin has written a record.
    package enum AuditOutcome: Sendable, Equatable {
        case written
        /// A required record was not written. In the stage *decided*, reject the request with FailedPrecondition and
        /// this message. In *completed*, count a gap.
        case failed(RPCStatus)
    }

    /// The result for one record so far. ``flushAudit()`` reports whether it was written.
    package struct AuditReceipt: Sendable {
        /// The required plugins that received it, one bit each, and those of them that did not write it.
        fileprivate var requiredAuditors: UInt64 = 0
        fileprivate var rejectingPlugins: UInt64 = 0
        /// The plugins that wrote a line for it. A failed flush does not affect the others.
        fileprivate var writers: UInt64 = 0
        fileprivate var problem: RPCStatus?
        /// No plugin requires the record, so the outcome is always `written`.
        package var isOptional: Bool { requiredAuditors == 0 }
    }

    /// Required plugins whose sink failed, with the message for waiting requests.
    package struct AuditFlush: Sendable {
        fileprivate let rule: AuditRule
        fileprivate var failures: [(auditor: UInt64, status: RPCStatus)] = []

        fileprivate init(_ rule: AuditRule) { self.rule = rule }

        package func outcome(_ receipt: AuditReceipt) -> AuditOutcome {
            let failed = failures.reduce(receipt.rejectingPlugins) { $0 | ($1.auditor & receipt.writers) }
            if failed == 0 || (rule == .any && failed != receipt.requiredAuditors) { return .written }
            let failure = failures.last { $0.auditor & (receipt.writers | receipt.rejectingPlugins) != 0 }
            return .failed(failure?.status ?? receipt.problem ?? .auditFailure(of: "audit"))
        }
    }

    package var hasAuditHooks: Bool { !auditors.isEmpty }
    /// The plugins that write records somewhere, by their index in the set.
    package var recorders: [Int] {
        zip(self.set.chain(.audit), auditors).filter { $1.vm.functions.sinks.isInUse }.map(\.0)
    }
    package var requiresRecords: Bool { auditors.contains { $0.plugin.needsRecord } }
    /// Whether a plugin takes the records that an ``AuditEncoder`` has seen. One with a record plan takes their lines.
    package var takesSeenRecords: Bool { auditors.contains { !$0.hasRecordPlan } }

    /// Runs the `audit` hooks on a record.
    ///
    /// - Parameter isSeen: whether a ``AuditEncoder`` has seen the record.
    package func audit(_ record: AuditRecord, isSeen: Bool = false) -> AuditReceipt {
        var receipt = AuditReceipt()
        var isShown = false
        scope.record = record
        for a in auditors.indices where !(isSeen && auditors[a].hasRecordPlan) && auditors[a].plugin.wants(record) {
            let attempts = auditors[a].vm.functions.sinks.attempts
            let problem: String?
            if auditors[a].vm.leavesRecords {
                problem = writeRecord(record, auditors[a])
            } else {
                // All hooks read the record through the same view, and none of them can change it.
                if !isShown {
                    show(record)
                    isShown = true
                }
                problem = auditOne(auditors[a].plugin, auditors[a].vm)
            }
            guard auditors[a].plugin.needsRecord else { continue }
            receipt.requiredAuditors |= 1 << UInt64(a)
            if auditors[a].vm.functions.sinks.attempts != attempts { receipt.writers |= 1 << UInt64(a) }
            if let problem {
                receipt.rejectingPlugins |= 1 << UInt64(a)
                receipt.problem = .auditFailure(of: auditors[a].plugin.id, problem)
            }
        }
        scope.record = nil
        // The scope must not keep a large request alive.
        if isShown { scope.request.ops = [] }
        return receipt
    }

    /// Writes lines that event loops have encoded from records for which no request waits.
    ///
    /// - Returns: the number of lines whose plugin is not in this set.
    @discardableResult
    package func write(_ lines: AuditLines) -> Int {
        var dropped = 0
        for part in lines.parts {
            // A plugin that was removed in the meantime has closed its file.
            guard let auditor = auditors.first(where: { $0.plugin.id == part.plugin }) else {
                dropped += part.count
                continue
            }
            do {
                if let problem = try auditor.vm.write(part) { _ = rejected(auditor.plugin, auditor.vm, problem) }
            } catch {
                failed(auditor.plugin, error)
            }
        }
        return dropped
    }

    /// Writes the lines of all hook calls since the last flush.
    package func flushAudit() -> AuditFlush {
        var flush = AuditFlush(set.environment.auditRule)
        for a in auditors.indices {
            auditors[a].vm.countRecords()
            do {
                try auditors[a].vm.functions.sinks.flush()
            } catch {
                auditors[a].plugin.logBounded(.error, "audit sink failed", [("error", error.message)])
                guard auditors[a].plugin.needsRecord else { continue }
                flush.failures.append((1 << UInt64(a), .auditFailure(of: auditors[a].plugin.id)))
            }
        }
        return flush
    }

    /// Why a sink of a required plugin has rejected its last line or cannot be opened; nil if there is no such sink.
    package var requiredSinkFailure: String? {
        auditors.lazy.filter(\.plugin.needsRecord).compactMap { auditor in
            auditor.vm.functions.sinks.failure.map { "plugin \(auditor.plugin.id): \($0)" }
        }.first
    }

    /// Runs the hooks for a batch of records and flushes. The outcomes are in the order of `records`.
    package func audit(_ records: [AuditRecord]) -> [AuditOutcome] {
        let receipts = records.map { audit($0) }
        let flush = flushAudit()
        return receipts.map(flush.outcome)
    }

    private func show(_ record: AuditRecord) {
        scope.request = record.request
        scope.show(record.identity)
        var record = record
        if !record.isRebuilt { record.id = set.environment.idPrefix + record.id }
        RecordField.show(record, in: scope.view)
    }

    private static let notWritten = "the audit record cannot be written"

    /// Returns why the record was not written, or nil.
    private func auditOne(_ plugin: LoadedPlugin, _ vm: PluginVM) -> String? {
        do {
            guard case .rejected = try vm.call(.audit, MOONRAFT_HANDLE_REC) else { return nil }
            return rejected(
                plugin, vm, vm.rejectionMessage.isEmpty ? "not written" : scope.withoutValues(vm.rejectionMessage))
        } catch {
            return Self.notWritten
        }
    }

    /// The same for a plugin that leaves its records to the node.
    private func writeRecord(_ record: AuditRecord, _ auditor: Auditor) -> String? {
        do {
            return try auditor.vm.writeRecord(record).map { rejected(auditor.plugin, auditor.vm, $0) }
        } catch {
            failed(auditor.plugin, error)
            return Self.notWritten
        }
    }

    private func failed(_ plugin: LoadedPlugin, _ failure: PluginVM.Failure) {
        scope.report(failure, of: .audit, plugin)
        plugin.logBounded(.error, "hook failed", [("hook", "audit"), ("error", failure.message)])
    }

    private func rejected(_ plugin: LoadedPlugin, _ vm: PluginVM, _ text: String) -> String {
        vm.counters.denied(.audit)
        plugin.logBounded(.error, "audit record not written", [("error", text)])
        return Self.notWritten
    }
}

extension RPCStatus {
    /// Rejects a request that must not run without its audit record.
    package static func auditFailure(of plugin: String, _ text: String = "the audit record cannot be written") -> Self {
        RPCStatus(.failedPrecondition, plugin: plugin, text)
    }
}
