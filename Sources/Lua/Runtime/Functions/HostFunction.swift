import CMoonraftLua

/// The functions that the host offers to scripts. Their definitions say where they may be called and which capability
/// they need. The VMs, the editor types and docs/generated/functions.md are generated from them.
package enum HostFunction: Int32, CaseIterable {
    case logDebug, logInfo, logWarn, logError
    case ruleValidate, ruleMutate, ruleObserve, declare
    // Only for ``RulePrelude``.
    case ruleRead, ruleEdit, ruleIsDecoded
    case hookSkip, hookPure, hookLeasePrefixes, hookCertificates, hookRecords, hookChanges, hookOldValues
    case hookClusterRoles, hookMistake, hookCheckPrefix, hookCheckPattern
    case jsonEncode, jsonDecode, jsonGet, jsonFind, jsonArray, jsonIsArray, jsonShape, jsonSchema, jsonSet
    case regexCompile, regexTest, regexMatch, compiledTest, compiledMatch, compiledFind, compiledReplace
    case yamlDecode, yamlDecodeAll, yamlEncode, protobufDecode, protobufGet, protobufList, kubernetesObject
    case base64Encode, base64Decode, hexEncode, hexDecode
    case hashSHA256, hashHMAC, hashCRC32
    case globMatch, prefixOf
    case randomBytes
    case timeNow, timeMonotonic, timeRFC3339, timeParse, timeDate
    case storeGet, storeSet, storeDelete, storeIncrement
    case limitTake
    case metricIncrement, metricSet, metricObserve, metricRemove, metricFromRecords
    case kvGet, kvRange, kvPairs, kvCount, kvStats, kvFirst, kvAge, kvRevision, kvState, kvPut, kvDelete
    case leaseGet
    case providerGet, providerPost
    case jobReport
    case stateGet, stateSet, stateIncrement
    case jwtKeys, jwtDiscover, jwtVerify, bcryptVerify
    case sinkOpen, sinkWrite, sinkProblem, sinkRecords, recordsWrite, sinkChanges
    case secretEquals, secretLength, secretVerifyBcrypt, secretVerifySHA256, secretSHA256
    case filePath, fileRead
    case requestWarn, requestAnnotate, requestSetClass, requestRequire
    case opSetValue, opSetLease, opSetKey, opSetRangeEnd, opSetLimit, opSetTTL
    case opPut, opDelete, opRequire, opWillRun, opDeleted, opPrevious
    case identityMayWrite
    case credentialMetadata
    case recordDecisions, recordJSON, recordCount
    // Only in the driver VM of a test file.
    case test, testCall
}

extension HostFunction {
    private static let putParameters: [Parameter] = [
        .init("key", "string"), .init("value", "string|integer"), .init("options?", "{lease?: integer, ttl?: integer}"),
    ]

    package var definition: Definition {
        switch self {
        case .logDebug: Self.log("debug")
        case .logInfo: Self.log("info")
        case .logWarn: Self.log("warn")
        case .logError: Self.log("error")
        case .ruleValidate, .ruleMutate, .ruleObserve, .declare, .ruleRead, .ruleEdit, .ruleIsDecoded: definitionOfRule
        case .identityMayWrite: definitionOfMayWrite
        case .hookSkip, .hookPure, .hookLeasePrefixes, .hookCertificates, .hookRecords, .hookChanges, .hookOldValues:
            definitionOfHookOption
        case .hookClusterRoles, .hookMistake, .hookCheckPrefix, .hookCheckPattern: definitionOfCheck
        case .jsonEncode: LibraryDefinitions.jsonEncode
        case .jsonDecode: LibraryDefinitions.jsonDecode
        case .jsonGet: LibraryDefinitions.jsonGet
        case .jsonFind: LibraryDefinitions.jsonFind
        case .jsonSet: LibraryDefinitions.jsonSet
        case .jsonArray: LibraryDefinitions.jsonArray
        case .jsonIsArray: LibraryDefinitions.jsonIsArray
        case .jsonShape: LibraryDefinitions.jsonShape
        case .jsonSchema: LibraryDefinitions.jsonSchema
        case .regexCompile: LibraryDefinitions.regexCompile
        case .regexTest: LibraryDefinitions.regexTest
        case .regexMatch: LibraryDefinitions.regexMatch
        case .compiledTest: LibraryDefinitions.compiledTest
        case .compiledMatch: LibraryDefinitions.compiledMatch
        case .compiledFind: LibraryDefinitions.compiledFind
        case .compiledReplace: LibraryDefinitions.compiledReplace
        case .yamlDecode: LibraryDefinitions.yamlDecode
        case .yamlDecodeAll: LibraryDefinitions.yamlDecodeAll
        case .yamlEncode: LibraryDefinitions.yamlEncode
        case .protobufDecode: LibraryDefinitions.protobufDecode
        case .protobufGet: LibraryDefinitions.protobufGet
        case .protobufList: LibraryDefinitions.protobufList
        case .kubernetesObject: LibraryDefinitions.kubernetesObject
        case .base64Encode:
            Definition(
                "base64", "encode", .everything, [.init("bytes", "string"), .init("form?", "\"standard\"|\"url\"")],
                returns: ["string"], native: true, "Base64 text. The form `url` has no padding.")
        case .base64Decode:
            Definition(
                "base64", "decode", .everything, [.init("text", "string"), .init("form?", "\"standard\"|\"url\"")],
                returns: ["string?"], native: true, "The bytes, or nil.")
        case .hexEncode:
            Definition(
                "hex", "encode", .everything, [.init("bytes", "string")], returns: ["string"], native: true,
                "Lower-case hexadecimal text.")
        case .hexDecode:
            Definition(
                "hex", "decode", .everything, [.init("text", "string")], returns: ["string?"], native: true,
                "The bytes, or nil.")
        case .hashSHA256:
            Definition(
                "hash", "sha256", .everything, [.init("bytes", "string")], returns: ["string"],
                "SHA-256 as hexadecimal text.")
        case .hashHMAC:
            Definition(
                "hash", "hmac_sha256", .everything, [.init("key", "string|moonraft.secret"), .init("bytes", "string")],
                returns: ["string"], "HMAC-SHA256 as hexadecimal text.")
        case .hashCRC32:
            Definition(
                "hash", "crc32", .everything, [.init("bytes", "string")], returns: ["integer"], native: true,
                "CRC-32 (IEEE).")
        case .globMatch:
            Definition(
                "glob", "match", .everything, [.init("pattern", "string"), .init("text", "string")],
                returns: ["boolean"],
                native: true,
                """
                Whether a string matches a glob. `*` and `?` do not match `/`, but `**` does. `[a-z]` and `[!a-z]` are \
                sets, and `\\` escapes a character.
                """)
        case .prefixOf:
            Definition(
                "prefix", "of", .everything, [.init("list", "string[]"), .init("key", "string")],
                returns: ["integer?", "string?"], native: true,
                "Index and text of the longest prefix of the key in the list.")
        case .randomBytes:
            Definition(
                "random", "bytes", .everything, [.init("count", "integer")], returns: ["string"],
                "Cryptographically secure random bytes, at most \(SecretFunctions.maxRandomBytes).")
        case .timeNow:
            Definition("time", "now", .everything, [], returns: ["number"], "Seconds since 1970.")
        case .timeMonotonic:
            Definition(
                "time", "monotonic", .everything, [], returns: ["number"], "Seconds on a clock that never goes back.")
        case .timeRFC3339:
            Definition(
                "time", "rfc3339", .everything, [.init("t?", "number")], returns: ["string"],
                "UTC time with microseconds.")
        case .timeParse:
            Definition(
                "time", "parse", .everything, [.init("text", "string")], returns: ["number?"],
                "Seconds since 1970 of an RFC 3339 string, or nil.")
        case .timeDate:
            Definition(
                "time", "date", .everything, [.init("zone", "string"), .init("t?", "number")],
                returns: ["moonraft.date"],
                """
                The fields of Lua's `os.date` in a time zone of the system, such as `Europe/Berlin`. It adds \
                `weekday`, such as `monday`, and `offset`, the seconds ahead of UTC.
                """)
        case .storeGet:
            Definition(
                "store", "get", .running, [.init("key", "string")], returns: ["string|number|boolean|nil"],
                needs: .store,
                "A value of the table that the VMs of this binding share.")
        case .storeSet:
            Definition(
                "store", "set", .running,
                [.init("key", "string"), .init("value", "string|number|boolean"), .init("ttl?", "number")],
                needs: .store,
                "Sets a shared value; ttl in seconds.")
        case .storeDelete:
            Definition("store", "delete", .running, [.init("key", "string")], needs: .store, "Forgets a shared value.")
        case .storeIncrement:
            Definition(
                "store", "incr", .running, [.init("key", "string"), .init("n?", "integer"), .init("ttl?", "number")],
                returns: ["integer"], needs: .store, "Atomically adds to a shared integer and returns the sum.")
        case .limitTake:
            Definition(
                "limit", "take", .running,
                [.init("key", "string"), .init("per_second", "integer"), .init("members?", "integer")],
                returns: ["boolean"], needs: .store,
                """
                Counts one event; false if there were more in this second, in the whole cluster. It is always true for \
                the member's own deletes, such as an expiry.
                """)
        case .metricIncrement:
            Definition(
                ":metric", "inc", .running, [.init("n?", "number"), .init("...", "string")], needs: .metrics,
                "Adds to a counter or gauge; labels in declared order.")
        case .metricSet:
            Definition(
                ":metric", "set", .running, [.init("value", "number"), .init("...", "string")], needs: .metrics,
                "Sets a gauge.")
        case .metricObserve:
            Definition(
                ":metric", "observe", .running, [.init("value", "number"), .init("...", "string")], needs: .metrics,
                "Adds an observation to a histogram.")
        case .metricRemove:
            Definition(
                ":metric", "remove", .running, [.init("...", "string")], needs: .metrics,
                "Removes the series with these labels, so that it no longer counts against `max_series`.")
        case .metricFromRecords:
            Definition(
                ":metric", "from_records", [.initialize], [.init("rule", "moonraft.metric_rule")], needs: .metrics,
                "Makes `rec:count` and `hook.records` feed this counter or histogram.")
        case .kvGet:
            Definition(
                "kv", "get", .reading, [.init("key", "string"), .init("options?", "moonraft.read_options")],
                returns: ["moonraft.kv?"], needs: .kvRead,
                "A key of the store.")
        case .kvRange:
            Definition(
                "kv", "range", .reading, [.init("query", "moonraft.range")], returns: ["moonraft.kv[]", "boolean"],
                needs: .kvRead, "At most 100 keys and 1 MiB, but always the first pair; true when there are more.")
        case .kvPairs:
            Definition(
                "kv", "pairs", .reading, [.init("query", "moonraft.range")], returns: ["fun(): moonraft.kv?"],
                needs: .kvRead, paged: true,
                "An iterator over all pairs of a range, in the order of their keys.")
        case .jobReport:
            Definition(
                "job", "report", .job, [.init("key", "string"), .init("text", "string")],
                "Reports a key to the operator, if the step commits.")
        case .opDeleted:
            Definition(
                ":op", "deleted", [.admitMutate, .admitValidate], [.init("prefix", "string")],
                returns: ["fun(): moonraft.kv?"], needs: .kvRead, paged: true,
                "An iterator over the pairs that this op deletes below a prefix; empty if it is no delete, or does not run."
            )
        case .opPrevious:
            Definition(
                ":op", "previous", [.admitMutate, .admitValidate], [], returns: ["moonraft.kv?"], needs: .kvRead,
                "The pair with this op's key, after the writes that come before the op in its request.")
        case .kvCount:
            Definition(
                "kv", "count", .reading, [.init("query", "moonraft.range")], returns: ["integer"], needs: .kvRead,
                "The number of keys, counted up to the query's `limit`, which can be 100,000.")
        case .kvStats:
            Definition(
                "kv", "stats", .reading, [.init("prefix", "string"), .init("options?", "{tracked: boolean?}")],
                returns: ["{keys: integer, bytes: integer}"],
                needs: .kvRead,
                """
                The number of keys below a prefix, and the bytes of these keys and their values. Its cost does not \
                depend on their number.
                """)
        case .kvFirst:
            Definition(
                "kv", "first", .reading,
                [.init("query", "moonraft.range"), .init("order", "moonraft.order"), .init("descending?", "boolean")],
                returns: ["moonraft.kv?"], needs: .kvRead,
                """
                Of up to 100,000 pairs, the one with the lowest or highest `create_revision`, `mod_revision` or \
                `version`, without its value.
                """)
        case .kvAge:
            Definition(
                "kv", "age", .reading, [.init("revision", "integer")], returns: ["number", "number?"], needs: .kvRead,
                """
                Seconds since a revision was written: at least the first number, at most the second one. They come \
                from the leader's clock, and normally differ by less than 2 seconds, or by 3% for old revisions. \
                Revisions from etcd, or from before release 0.6, have no upper bound.
                """)
        case .leaseGet:
            Definition(
                "lease", "get", [.authz, .tracking], [.init("id", "integer")],
                returns: ["moonraft.lease?"], needs: .kvRead,
                """
                A lease's granted `ttl`, `remaining` seconds, `owner` and `key_count`, and its `keys` unless there are \
                more than 1,000; nil if it does not exist. A client can replace the lease afterwards, so enforce a \
                maximum with the condition `max_ttl`.
                """)
        case .providerGet:
            Self.provider(
                "get", [], "Asks another system: its JSON document, or nil if it rejects the call, and the HTTP status."
            )
        case .providerPost:
            Self.provider(
                "post", [.init("body?", "string")], "The same with a body, which is usually from `json.encode`.")
        case .stateGet:
            Definition(
                "state", "get", .running, [.init("key", "string")], returns: ["string|number|boolean|nil"],
                needs: .state, "A value that this member keeps across restarts.")
        case .stateSet:
            Definition(
                "state", "set", .running, [.init("key", "string"), .init("value?", "string|number|boolean")],
                needs: .state, "Keeps a value across restarts, or removes it.")
        case .stateIncrement:
            Definition(
                "state", "incr", .running, [.init("key", "string"), .init("n?", "integer")], returns: ["integer"],
                needs: .state, "Adds to a kept integer and returns the sum.")
        case .kvRevision:
            Definition(
                "kv", "revision", .reading, [], returns: ["integer"], needs: .kvRead, "Revision of the store.")
        case .kvState:
            Definition(
                "kv", "state", .reading, [.init("prefix", "string")], returns: ["\"building\"|\"ready\"|\"stale\"|nil"],
                needs: .kvRead, "The state of a derived prefix; nil if no plugin derives it.")
        case .kvPut:
            Definition(
                "kv", "put", .writing, Self.putParameters, needs: .kvWrite,
                "Adds a put, which commits with the request or not at all.")
        case .kvDelete:
            Definition(
                "kv", "delete", .writing, [.init("keys", "string|moonraft.range")], needs: .kvWrite,
                "Adds a delete, which commits with the request or not at all.")
        case .jwtKeys:
            Definition(
                "jwt", "keys", [.initialize, .test],
                [
                    .init("source", "moonraft.file|moonraft.secret"),
                    .init("options?", "{algorithms: string[]?, keys_max_age: number?}"),
                ],
                returns: ["moonraft.keys"], needs: .jwt,
                """
                A key set from a JWKS or PEM file, or a secret. The member reloads the file when it changes, and logs \
                the keys that it skips, such as RSA keys below 2048 bits. A set that cannot be refreshed expires after \
                `keys_max_age` seconds, by default seven days.
                """)
        case .jwtDiscover:
            Definition(
                "jwt", "discover", [.initialize], [.init("options", "table")], returns: ["moonraft.keys"], needs: .jwt,
                """
                The key set of an OpenID `issuer`, which verifies only that issuer's tokens. It also needs the \
                capability `network`. The other options are those of the plugin auth: `discovery_url`, `ca`, \
                `token_file`, `refresh`, `algorithms` and `keys_max_age`.
                """)
        case .jwtVerify:
            Definition(
                "jwt", "verify", [.request, .procedure, .test],
                [
                    .init("token", "moonraft.secret|string"), .init("keys", "moonraft.keys"),
                    .init("options?", "moonraft.jwt_options"),
                ],
                returns: ["table?", "string?"], needs: .jwt,
                """
                The claims, or nil and the reason. The options are the expected `issuer` and `audience`, a `leeway` \
                for clock skew (60 seconds by default), the claims to `require` (`exp` by default), and a `max_age` in \
                seconds since `iat`. It supports `Ed25519` (or `EdDSA`), `RS256`, `PS256`, `ES256` and `HS256`, and \
                these four also with 384 and 512. An HS algorithm works only if the key set lists it in \
                `algorithms`.
                """)
        case .bcryptVerify:
            Definition(
                "bcrypt", "verify", [.authn, .test],
                [.init("secret", "moonraft.secret|string"), .init("hash", "string")],
                returns: ["boolean"], needs: .bcrypt,
                """
                Whether a password matches a bcrypt hash. It works only while `authn` checks a password, for two \
                hashes with a cost of at most 14. Its time does not count against the budget.
                """)
        case .sinkOpen:
            Definition(
                "sink", "open", [.initialize], [.init("options", "moonraft.sink_options")], returns: ["moonraft.sink"],
                needs: .fileAppend, "A file, webhook or syslog server that gets lines.")
        case .sinkWrite:
            Definition(
                ":sink", "write", .writingLines,
                [.init("line", "string"), .init("options?", "moonraft.line_options")], returns: ["boolean", "string?"],
                needs: .fileAppend, "Appends a line; true, or false and the reason.")
        case .sinkProblem:
            Definition(
                ":sink", "problem", .events, [], returns: ["string?"],
                needs: .fileAppend, "Why the last line was not written, or nil.")
        case .sinkRecords:
            Definition(
                ":sink", "records", [.initialize], [.init("options", "moonraft.record_options")],
                returns: ["moonraft.records"], needs: .fileAppend, "A writer of records in one form to this sink.")
        case .recordsWrite:
            Definition(
                ":records", "write", [.audit], [.init("rec", "moonraft.rec"), .init("levels?", "moonraft.level[]")],
                returns: ["boolean", "string?"], needs: .fileAppend,
                "Appends the record as one line of JSON; true, or false and the reason.")
        case .sinkChanges:
            Definition(
                ":sink", "changes", [.initialize], [.init("options?", "{values: boolean?}")], needs: .fileAppend,
                "Sends changes of keys to this sink, if `on_event` is `hook.changes`.")
        case .secretEquals:
            Definition(
                ":secret", "equals", .everything, [.init("other", "string|moonraft.secret")], returns: ["boolean"],
                "Compares in constant time.")
        case .secretLength:
            Definition(":secret", "length", .everything, [], returns: ["integer"], "Bytes.")
        case .secretVerifyBcrypt:
            Definition(
                ":secret", "verify_bcrypt", [.authn, .test], [.init("hash", "string")], returns: ["boolean"],
                needs: .bcrypt,
                "The same as `bcrypt.verify`.")
        case .secretVerifySHA256:
            Definition(
                ":secret", "verify_sha256", .everything, [.init("hex", "string"), .init("salt?", "string")],
                returns: ["boolean"], "Whether SHA-256 of salt .. secret is this.")
        case .secretSHA256:
            Definition(
                ":secret", "sha256", .everything, [], returns: ["string"],
                "SHA-256 as hexadecimal text; not of a password.")
        case .filePath: Definition(":file", "path", .everything, [], returns: ["string"], "The path.")
        case .fileRead:
            Definition(
                ":file", "read", [.initialize], [], returns: ["string"],
                "The content without a byte order mark, at most 1 MiB.")
        case .requestWarn:
            Definition(
                ":req", "warn", [.authz, .admitMutate, .admitValidate], [.init("text", "string")],
                "Adds a warning to the response. A request can have 8, of 256 bytes each.")
        case .requestAnnotate:
            Definition(
                ":req", "annotate", [.authz, .admitMutate, .admitValidate],
                [.init("name", "string"), .init("value", "string|number|boolean")],
                "Adds a value to the audit record, as `ID/name`. A request can have 16, of 256 bytes each.")
        case .requestSetClass:
            Definition(
                ":req", "set_class", [.admitMutate], [.init("class", "\"high\"|\"normal\"|\"low\"")],
                "Chooses the share that the request gets while the member is overloaded.")
        case .requestRequire:
            Definition(
                ":req", "require", [.admitMutate, .admitValidate], [.init("requirement", "moonraft.requirement")],
                """
                Sets a condition that is checked in the same step as the write; text and code are for the client. It \
                has no effect in a request that writes nothing.
                """)
        case .opRequire:
            Definition(
                ":op", "require", [.admitMutate, .admitValidate], [.init("requirement", "moonraft.requirement")],
                """
                Sets a condition that counts only if this op runs, and that sees the writes before it. Limits such as \
                `max_keys` still count the whole request.
                """)
        case .opWillRun:
            Definition(
                ":op", "will_run", [.admitMutate, .admitValidate], [], returns: ["boolean"], needs: .kvRead,
                "Whether the compares of its transaction lead to this op. It reads their keys.")
        case .opPut:
            Definition(
                ":op", "put", [.admitMutate], Self.putParameters, needs: .kvWrite,
                "Adds a put that runs only if this op runs.")
        case .opDelete:
            Definition(
                ":op", "delete", [.admitMutate], [.init("keys", "string|moonraft.range")], needs: .kvWrite,
                "Adds a delete that runs only if this op runs.")
        case .opSetTTL:
            Definition(
                ":op", "set_ttl", [.admitMutate], [.init("seconds", "integer")], returns: ["boolean"],
                "Gives a put's key a lifetime; false if the put has a lease, which it then keeps.")
        case .opSetValue: Self.setter("set_value", .init("value", "string"), "Changes a put's value.")
        case .opSetLease: Self.setter("set_lease", .init("id", "integer"), "Changes a put's lease.")
        case .opSetKey:
            Self.setter(
                "set_key", .init("key", "string"),
                """
                Changes the key of a put, range or delete. An op that a plugin has added must stay within its `writes` \
                or yours.
                """)
        case .opSetRangeEnd:
            Self.setter(
                "set_range_end", .init("key?", "string"),
                "Changes the end of a range. With nil, it becomes a single key.")
        case .opSetLimit: Self.setter("set_limit", .init("n", "integer"), "Changes a range's limit.")
        case .credentialMetadata:
            Definition(
                ":cred", "metadata", [.authn], [.init("name", "string")], returns: ["string?"],
                """
                A metadata value of the request, by its name in lower case. `authorization` and `token` are not \
                available.
                """)
        case .recordDecisions:
            Definition(
                ":rec", "decisions", [.audit], [], returns: ["moonraft.decision[]"], "What each plugin decided.")
        case .recordJSON:
            Definition(
                ":rec", "json", [.audit], [.init("options", "moonraft.record_options")], returns: ["string"],
                "The record as one line of JSON.")
        case .recordCount:
            Definition(
                ":rec", "count", [.audit], [], needs: .metrics,
                "Counts the record in every metric that follows records.")
        case .test:
            Definition(
                "", "test", .test, [.init("name", "string"), .init("fn", "fun(t: moonraft.test)")], native: true,
                driver: true,
                "Registers a test.")
        case .testCall:
            Definition(
                "host", "call", .test, [.init("name", "string"), .init("...", "any")], returns: ["any"], driver: true,
                "Reserved for the test library.")
        }
    }
}

// MARK: Definitions that differ only in their names

extension HostFunction {
    private static func log(_ level: String) -> Definition {
        Definition(
            "log", level, .everything, [.init("message", "string"), .init("fields?", "table<string, any>")],
            "Writes a line to the node's log.")
    }

    private static func provider(_ name: String, _ body: [Parameter], _ summary: String) -> Definition {
        let address: [Parameter] = [.init("name", "string"), .init("path?", "string|string[]")]
        return Definition(
            "provider", name, [.request, .scripts], address + body + [.init("options?", "moonraft.provider_options")],
            returns: ["any", "integer"], needs: .providers, summary)
    }

    private static func setter(_ name: String, _ parameter: Parameter, _ summary: String) -> Definition {
        Definition(":op", name, [.admitMutate], [parameter], summary)
    }
}
