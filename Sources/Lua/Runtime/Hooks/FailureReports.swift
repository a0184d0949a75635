// Counts the failures of a plugin, and hands them to the member, which keeps them for `moonctl plugin errors`.

import MoonraftBase
import MoonraftText
import MoonraftThreads

extension LoadedPlugin {
    /// Logs, counts and keeps why a step of a timer or a job has not taken effect.
    ///
    /// - Parameters:
    ///   - record: of the step's request, if it has had one.
    ///   - id: of that request.
    package func stepFailed(
        _ function: String, _ hook: PluginHook, _ reason: String, record: AuditRecord? = nil, id: String = ""
    ) {
        let name = "\(self.id)/\(function)"
        let decisions = record?.decisions ?? []
        let values =
            decisions.flatMap { $0.detail?.quoted ?? [] }.map(\.value) + (record?.request.ops ?? []).map(\.value)
        let reason = Self.text(reason, without: values)
        logBounded(.error, "\(hook.name) failed", [(hook.name, name), ("reason", reason)])
        shared.statistics(of: function, hook).noteFailure(reason, now: timeSince1970().inSeconds)
        // An error of the script itself has been counted, and is kept with its request.
        if decisions.contains(where: { $0.verdict == .error && $0.hook == hook && $0.pluginID == self.id }) { return }
        shared.failed(hook, .step)
        keep(PluginVM.Failure(kind: .step, message: reason), of: hook.name, subject: name, id: id)
    }

    /// Keeps why keys have ended without the plugin's writes.
    package func missedEnd(_ reason: String) {
        keep(
            PluginVM.Failure(kind: .step, message: "keys end without its writes: \(reason)"),
            of: PluginHook.admitMutate.name)
    }

    /// Counts and keeps a failure of a sink's format.
    ///
    /// - Parameter records: the batch, which the message may quote.
    func formatFailed(_ failure: PluginVM.Failure, sink: String, records: [UInt8]) {
        shared.formatFailed(failure.kind)
        let text = Self.text(failure.message, without: [records])
        keep(failure, saying: text, of: PluginSharedState.formatName, subject: "\(id)/\(sink)")
    }

    fileprivate func keep(
        _ failure: PluginVM.Failure, saying text: String? = nil, of hook: String, subject: String = "", id: String = ""
    ) {
        environment.onFailure(
            PluginFailure(
                plugin: label, hook: hook, subject: subject, requestID: id,
                error: "\(failure.kind.name): \(text ?? failure.message)".cut(to: PluginFailure.maxErrorBytes),
                traceback: failure.traceback))
    }

    /// A message without the parts of these values that it quotes.
    fileprivate static func text(_ message: String, without values: [[UInt8]]) -> String {
        let bytes = Array(values.joined(separator: [0]))
        var found = SecretText(Array(message.cut(to: PluginFailure.maxErrorBytes).utf8))
        found.findChunks(of: bytes, shortest: HookScope.shortestValue)
        found.findShortWords(
            bytes.split(separator: 0).filter { $0.count >= SecretText.shortestChunk },
            shorterThan: HookScope.shortestValue)
        return found.replaced.map { String(decoding: $0, as: UTF8.self) }
            ?? message.cut(to: PluginFailure.maxErrorBytes)
    }
}

extension HookScope {
    /// The hooks whose failures the member keeps with the id of their request.
    private static let decidingHooks: HookSet = [.authz, .admitMutate, .admitValidate, .scripts]

    /// Keeps a failure that has been counted as a call.
    func keep(_ failure: PluginVM.Failure, of hook: PluginHook, _ plugin: LoadedPlugin) {
        if isDryRun || Self.decidingHooks.contains(hook) { return }
        // The metadata that `authn` reads can have credentials.
        let text = LoadedPlugin.text(logged(failure.message), without: metadata.map { Array($0.value.utf8) })
        plugin.keep(failure, saying: text, of: hook.name)
    }

    /// Counts and keeps a failure outside a call, such as a result that is not valid.
    @discardableResult
    func report(_ failure: PluginVM.Failure, of hook: PluginHook, _ plugin: LoadedPlugin) -> PluginVM.Failure {
        if !isDryRun { plugin.shared.failed(hook, failure.kind) }
        keep(failure, of: hook, plugin)
        return failure
    }

    /// Creates a VM before its first call, and reports if that fails.
    func build(_ vm: PluginVM) {
        do {
            try vm.build()
        } catch {
            vm.plugin.log(.error, "plugin VM cannot be built", [("error", error.message)])
            report(error, of: .initialize, vm.plugin)
        }
    }
}
