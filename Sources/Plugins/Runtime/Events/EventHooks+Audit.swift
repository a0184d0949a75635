import CMoonraftLua
import MoonraftSettings

extension EventHooks {
    /// Whether every required plugin has written a record.
    package enum AuditOutcome: Sendable, Equatable {
        case written
        /// A required record was not written. In the stage *decided*, reject the request with FailedPrecondition and
        /// this message. In *completed*, count a gap.
        case failed(text: String)
    }

    /// The result for one record so far. ``flushAudit()`` reports whether it was written.
    package struct AuditReceipt: Sendable {
        /// The required plugins that received it, one bit each, and those of them that did not write it.
        fileprivate var takers: UInt64 = 0
        fileprivate var rejectingPlugins: UInt64 = 0
        /// The plugins that wrote a line for it. A failed flush does not affect the others.
        fileprivate var writers: UInt64 = 0
        fileprivate var problem: String?
        /// No plugin requires the record, so the outcome is always `written`.
        package var isOptional: Bool { takers == 0 }
    }

    /// Required plugins whose sink failed, with the message for waiting requests.
    package struct AuditFlush: Sendable {
        fileprivate let rule: NodeConfiguration.Plugins.AuditRule
        fileprivate var failures: [(taker: UInt64, text: String)] = []

        fileprivate init(_ rule: NodeConfiguration.Plugins.AuditRule) { self.rule = rule }

        package func outcome(_ receipt: AuditReceipt) -> AuditOutcome {
            let failed = failures.reduce(receipt.rejectingPlugins) { $0 | ($1.taker & receipt.writers) }
            if failed == 0 || (rule == .any && failed != receipt.takers) { return .written }
            let failure = failures.last { $0.taker & (receipt.writers | receipt.rejectingPlugins) != 0 }
            return .failed(text: failure?.text ?? receipt.problem ?? "the audit record cannot be written")
        }
    }

    /// Runs the `audit` hooks on a record.
    ///
    /// - Parameter isSeen: whether a ``AuditEncoder`` has seen the record.
    package func audit(_ record: AuditRecord, isSeen: Bool = false) -> AuditReceipt {
        var receipt = AuditReceipt()
        var isShown = false
        scope.record = record
        for a in auditors.indices where !(isSeen && auditors[a].isRelieved) && auditors[a].plugin.wants(record) {
            let attempts = auditors[a].vm.functions.sinks.attempts
            let problem: String?
            if auditors[a].vm.leavesRecords {
                problem = take(record, auditors[a])
            } else {
                // All hooks read the record through the same view, and none of them can change it.
                if !isShown {
                    show(record)
                    isShown = true
                }
                problem = auditOne(auditors[a].plugin, auditors[a].vm)
            }
            guard auditors[a].plugin.needsRecord else { continue }
            receipt.takers |= 1 << UInt64(a)
            if auditors[a].vm.functions.sinks.attempts != attempts { receipt.writers |= 1 << UInt64(a) }
            if let problem {
                receipt.rejectingPlugins |= 1 << UInt64(a)
                receipt.problem = "plugin \(auditors[a].plugin.id): \(problem)"
            }
        }
        scope.record = nil
        // The scope must not keep a large request alive.
        if isShown { scope.request.ops = [] }
        return receipt
    }

    /// Writes lines that event loops have encoded from records for which no request waits.
    package func write(_ lines: AuditLines) {
        for part in lines.parts {
            // A plugin that was removed in the meantime has closed its file.
            guard let auditor = auditors.first(where: { $0.plugin.id == part.plugin }) else { continue }
            do {
                if let problem = try auditor.vm.write(part) { _ = rejected(auditor.plugin, auditor.vm, problem) }
            } catch {
                auditor.plugin.logBounded(.error, "hook failed", [("hook", "audit"), ("error", error.message)])
            }
        }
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
                let text = "plugin \(auditors[a].plugin.id): the audit record cannot be written"
                flush.failures.append((1 << UInt64(a), text))
            }
        }
        return flush
    }

    /// Why a sink of a required plugin has rejected its last line; nil if there is no such sink.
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
        let prefix = set.environment.idPrefix
        scope.setText(MOONRAFT_TEXT_ID, prefix.isEmpty ? record.id : prefix + record.id)
        scope.setText(MOONRAFT_TEXT_STAGE, record.stage.rawValue)
        if !record.message.isEmpty { scope.setText(MOONRAFT_TEXT_MESSAGE, record.message) }
        if let branch = record.branch { scope.setText(MOONRAFT_TEXT_BRANCH, branch.rawValue) }
        scope.set(MOONRAFT_INT_DELETED, record.deleted ?? 0)
        scope.set(MOONRAFT_INT_TIME_MICROSECONDS, record.microseconds)
        scope.set(MOONRAFT_INT_CODE, Int64(record.code))
        scope.set(MOONRAFT_INT_ALLOWED, record.isAllowed ? 1 : 0)
        scope.set(MOONRAFT_INT_RESULT_REVISION, record.resultRevision)
        scope.set(MOONRAFT_INT_TERM, Int64(clamping: record.term))
        scope.set(MOONRAFT_INT_INDEX, Int64(clamping: record.index))
        scope.set(MOONRAFT_INT_HOOKS, record.hooksMicroseconds)
        scope.set(MOONRAFT_INT_RAFT, record.raftMicroseconds)
        scope.set(MOONRAFT_INT_TOTAL, record.totalMicroseconds)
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
    private func take(_ record: AuditRecord, _ auditor: Auditor) -> String? {
        do {
            return try auditor.vm.take(record).map { rejected(auditor.plugin, auditor.vm, $0) }
        } catch {
            auditor.plugin.logBounded(.error, "hook failed", [("hook", "audit"), ("error", error.message)])
            return Self.notWritten
        }
    }

    private func rejected(_ plugin: LoadedPlugin, _ vm: PluginVM, _ text: String) -> String {
        vm.counters.denied(.audit)
        plugin.logBounded(.error, "audit record not written", [("error", text)])
        return Self.notWritten
    }
}
