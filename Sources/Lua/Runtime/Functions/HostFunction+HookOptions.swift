extension HostFunction {
    /// The functions with which a plugin changes how its hooks are called, or leaves their work to the host.
    var definitionOfHookOption: Definition {
        switch self {
        case .hookSkip:
            Definition(
                "hook", "skip", [.initialize], [.init("name", "\"authz\"|\"admit_mutate\"|\"admit_validate\"")],
                "The hook has nothing to do with this configuration, and is not called while the set is loaded.")
        case .hookPure:
            Definition(
                "hook", "pure", [.initialize], [.init("name", "\"authz\"|\"admit_validate\"")],
                """
                Lets the member cache the hook's decisions to allow. The hook must not keep variables between calls, \
                or use clocks or random numbers. Nothing is cached if it reads a value or `id.claims`, or calls a \
                function such as `kv.get`. Use `op:within` and `op:touches` rather than `op.key`, so that one decision \
                covers many keys.
                """
            )
        case .hookLeaseRanges:
            Definition(
                "hook", "lease_ranges", [.initialize], [],
                """
                Lets `authz` judge the keys of a lease as a few ranges that cover them, which takes the same time for \
                any number of keys. If the hook rejects these, it runs again with the keys themselves, so it \
                should neither log nor count its rejections.
                """)
        case .hookCertificates:
            Definition(
                "hook", "certificates", [.initialize], [],
                """
                `authn` also gets the SPIFFE id of a verified client certificate, if the call has no token. The \
                identity expires with the certificate, and an id that no plugin recognizes is ignored.
                """)
        case .hookOldValues:
            Definition(
                "hook", "old_values", [.initialize], [],
                "Each event of a key that existed before also has `old`, for `on_event` and for `sink:changes`.")
        case .hookRecords:
            Definition(
                "hook", "records", [.audit], [.init("rec", "moonraft.rec")], returns: ["boolean", "string?"],
                "Writes the record with every writer of `sink:records`, and counts it; true, or false and the reason.")
        default:
            Definition(
                "hook", "changes", [.onEvent], [.init("batch", "moonraft.event[]")],
                "Replaces `on_event`: sends each change to every sink for which `sink:changes` was called.")
        }
    }
}
