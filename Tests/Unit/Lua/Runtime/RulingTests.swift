import MoonraftRPC
import Testing

@testable import MoonraftPluginRuntime

@Suite struct RulingTests {
    private let rejected = HookOutcome.rejected(reason: "too long", code: .invalidArgument)

    private func ruling(
        _ outcome: HookOutcome, _ mode: PluginMode, hook: PluginHook = .admitValidate, isDryRun: Bool = false
    ) -> Ruling {
        Ruling(outcome, of: hook, plugin: "p", mode: mode, isDryRun: isDryRun)
    }

    @Test func onlyAnEnforcedPluginDeniesOrChangesARequest() {
        for mode in [PluginMode.enforce, .warn, .audit, .shadow] {
            #expect((ruling(rejected, mode).denial != nil) == (mode == .enforce))
            #expect(ruling(.allowed(isChanged: true, addedWrites: 0), mode).keepsChanges == (mode == .enforce))
        }
        #expect(ruling(rejected, .enforce).denial?.plugin == "p")
        #expect(ruling(rejected, .enforce, hook: .authz).denial == .permissionDenied)
    }

    @Test func onlyTheModeWarnTellsTheClientWhatWouldHaveHappened() {
        #expect([PluginMode.warn, .audit, .shadow].map { ruling(rejected, $0).warning } == ["too long", nil, nil])
        #expect(ruling(.allowed(isChanged: true, addedWrites: 2), .warn).warning == "would add 2 writes")
    }

    @Test func theRejectionOfAProcedureBindsUnlessItIsAShadow() {
        #expect(ruling(rejected, .audit, hook: .procedure).denial != nil)
        #expect(ruling(rejected, .shadow, hook: .procedure).denial == nil)
    }

    @Test func aFailureShowsTheClientOnlyItsSummary() {
        let closed = ruling(.failed(detail: "secret", summary: "failed", isExcused: false), .enforce)
        #expect(closed.denial?.message == "plugin p: failed" && closed.reason == "secret")
        #expect(ruling(.failed(detail: "", summary: "", isExcused: true), .enforce).denial == nil)
    }

    @Test func aDryRunDecidesAlikeButLogsNothing() {
        for mode in [PluginMode.enforce, .warn] {
            let real = ruling(rejected, mode)
            let dry = ruling(rejected, mode, isDryRun: true)
            #expect(dry.denial == real.denial && dry.warning == real.warning && dry.verdict == real.verdict)
            #expect(real.logMessage != nil && dry.logMessage == nil && !dry.summarizesWarning)
        }
    }
}
