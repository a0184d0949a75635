// Keeps scripts from copying secret values to other keys, where feeds and later audit records would show them.

extension VMContext {
    /// Shorter parts also occur in other values by chance.
    private static let shortestPart = 8
    /// A script that goes through many keys writes about those that it has read last.
    private static let maxComparedSecrets = 128

    func checkForSecrets(_ put: PluginOp) throws(HostError) {
        if revealsSecret(put) { throw scope.refuse("it copies a secret value to a key that is not secret") }
    }

    /// Whether a put has a secret value that the script has seen. A binding for secret keys has been checked as a whole, and
    /// doctor reports it if it was in force before that check.
    private func revealsSecret(_ put: PluginOp) -> Bool {
        let secrets = scope.environment.secrets
        guard scope.notes.hasSeenSecret, !put.value.isEmpty, !secrets.cover(put.key) else { return false }
        let stored = scope.notes.secretsRead.values.suffix(Self.maxComparedSecrets)
        // A procedure may well look up a user in a secret record, and write the name elsewhere.
        if scope.script != nil {
            return stored.contains { $0.count >= Self.shortestPart && put.value.firstRange(of: $0) != nil }
        }
        guard plugin.followedSecretPrefix == nil else { return false }
        let seen = stored + scope.request.ops.filter { secrets.cover($0.key) }.map(\.value)
        var text = SecretText(put.value)
        text.findChunks(of: Array(seen.joined(separator: [0])), shortest: Self.shortestPart)
        return seen.contains(put.value) || text.replaced != nil
    }
}
