import MoonraftPluginRuntime
import MoonraftStateMachine

extension SharedBindings {
    /// Why the active set would not load beside a member's own plugins: one line for each binding that fails, or none if the
    /// set loads. It opens no sink.
    package static func problems(
        ofActiveSet cluster: PluginState, beside own: [PluginBinding], directory: String, environment: PluginEnvironment
    ) -> [String] {
        var environment = environment
        environment.log = { _ in }
        let shared: SharedBindings
        do { shared = try SharedBindings(cluster, activation: cluster.activation, set: cluster.active) } catch {
            return ["\(error)"]
        }
        func failure(of bindings: [PluginBinding]) -> PluginError? {
            var part = shared
            part.bindings = bindings
            do { _ = try PluginSet(bindings: own, directory: directory, environment: environment, shared: part) } catch
            {
                return error
            }
            return nil
        }
        guard failure(of: shared.bindings) != nil else { return [] }
        // A load ends at its first error. Adding one binding at a time finds the others, and those that only fail together.
        var loading: [PluginBinding] = []
        var problems: [String] = []
        for binding in shared.bindings {
            if let error = failure(of: loading + [binding]) {
                problems.append("\(binding.id): \(error)")
            } else {
                loading.append(binding)
            }
        }
        return problems
    }
}
