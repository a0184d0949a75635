extension PluginSet {
    package var loginProviders: [LoginProvider] {
        inOrder.filter { $0.mode == .enforce }.flatMap(\.credentials.loginProviders)
    }

    /// Begins the refreshes that are due. It does not block.
    package func refreshKeySets() {
        for keys in plugins.flatMap(\.credentials.keySets) { keys.refreshIfDue() }
    }
}
