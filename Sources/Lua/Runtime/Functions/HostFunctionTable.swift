import CMoonraftLua

/// The table of host functions that C registers in a new VM.
package enum HostFunctionTable {
    /// The functions for a plugin with these capabilities. The caller frees the buffer once the VM exists.
    static func make(for capabilities: Set<PluginCapability>) -> UnsafeMutableBufferPointer<moonraft_function> {
        make { definition in !definition.isDriver && capabilities.permits(definition.capability) }
    }

    /// The functions for a test file: pure functions and the test library.
    package static func makeForTests() -> UnsafeMutableBufferPointer<moonraft_function> {
        make { definition in
            definition.isDriver || definition.isNative || ["hash", "time", "log"].contains(definition.module)
        }
    }

    private static func make(
        _ isIncluded: (HostFunction.Definition) -> Bool
    ) -> UnsafeMutableBufferPointer<moonraft_function> {
        let entries = entries.filter { isIncluded($0.definition) }
        let buffer = UnsafeMutableBufferPointer<moonraft_function>.allocate(capacity: entries.count)
        for (i, entry) in entries.enumerated() {
            let id: Int32 = entry.definition.isNative ? -1 : entry.function.rawValue
            buffer.initializeElement(
                at: i,
                to: moonraft_function(
                    module: entry.module, name: entry.name, id: id, phases: entry.definition.phases.rawValue,
                    is_paged: entry.definition.isPaged ? 1 : 0))
        }
        return buffer
    }

    /// A definition with C copies of its names, which are never freed.
    private struct Entry: Sendable {
        let function: HostFunction
        let definition: HostFunction.Definition
        // Unsafe: nothing writes to the names.
        nonisolated(unsafe) let module: UnsafePointer<CChar>
        nonisolated(unsafe) let name: UnsafePointer<CChar>
    }

    private static let entries: [Entry] = HostFunction.allCases.map { function in
        let definition = function.definition
        return Entry(
            function: function, definition: definition, module: copy(definition.module), name: copy(definition.name))
    }

    private static func copy(_ text: String) -> UnsafePointer<CChar> {
        let bytes = text.utf8CString
        let pointer = UnsafeMutablePointer<CChar>.allocate(capacity: bytes.count)
        for (i, byte) in bytes.enumerated() { pointer[i] = byte }
        return UnsafePointer(pointer)
    }
}

extension HostFunction {
    package struct Parameter: Sendable {
        package let name: String
        package let type: String
        init(_ name: String, _ type: String) {
            self.name = name
            self.type = type
        }
    }

    package struct Definition: Sendable {
        /// "" for a global, ":kind" for a method of a handle.
        package let module: String
        package let name: String
        package let phases: HookSet
        package var capability: PluginCapability?
        /// Implemented in CLua.
        var isNative = false
        package var isDriver = false
        /// Returns one page of pairs, and scripts get an iterator over all pages (CLua/iterator.c).
        var isPaged = false
        package let parameters: [Parameter]
        package let returns: [String]
        package let summary: String

        package init(
            _ module: String, _ name: String, _ phases: HookSet, _ parameters: [Parameter], returns: [String] = [],
            needs capability: PluginCapability? = nil, native: Bool = false, driver: Bool = false, paged: Bool = false,
            _ summary: String
        ) {
            self.module = module
            self.name = name
            self.phases = phases
            self.parameters = parameters
            self.returns = returns
            self.capability = capability
            isNative = native
            isDriver = driver
            isPaged = paged
            self.summary = summary
        }

        /// Whether scripts can call it. The others serve the host's own Lua code.
        package var isPublic: Bool { !summary.isEmpty }

        /// The hooks in which scripts may call it, for the documentation.
        package var places: String {
            if phases == .everything { return "everywhere" }
            if phases == .running { return "everywhere but at file scope" }
            if phases == .load { return "at file scope" }
            if phases == [.load, .initialize] { return "at file scope and in init" }
            return "in " + phases.hooks.map(\.name).joined(separator: ", ")
        }
    }
}

extension HostFunction {
    /// What a call does besides computing its result. It matters for a hook that runs again from its beginning.
    enum Footprint {
        /// The hook waits here until the store has every acknowledged write.
        case readsStore
        /// The next run must not repeat the call. A hook that reads the store waits here too, except at `limit.take`.
        case sideEffect
        /// The call leaves nothing behind that outlives the run, or no request hook can make it.
        case none
    }

    /// This switch has no default, so the compiler asks about each new function.
    var footprint: Footprint {
        switch self {
        case .kvGet, .kvRange, .kvCount, .kvStats, .kvFirst, .kvAge, .kvRevision, .opWillRun, .leaseGet, .kvPairs,
            .opDeleted, .opPrevious, .kvState, .identityMayWrite:
            .readsStore
        case .storeSet, .storeDelete, .storeIncrement, .limitTake, .stateSet, .stateIncrement, .metricIncrement,
            .metricSet, .metricObserve, .metricRemove, .logDebug, .logInfo, .logWarn, .logError:
            .sideEffect
        case .jobReport, .hookSkip, .hookPure, .hookCertificates, .hookRecords, .hookChanges, .hookOldValues,
            .hookLeasePrefixes, .jsonEncode, .jsonDecode,
            .hookClusterRoles, .hookMistake, .hookCheckPrefix, .hookCheckPattern, .jsonArray,
            .jsonIsArray,
            .jsonGet, .jsonFind, .jsonShape, .jsonSchema, .jsonSet, .regexCompile, .regexTest, .regexMatch,
            .compiledTest,
            .compiledMatch,
            .compiledFind, .compiledReplace, .yamlDecode, .yamlDecodeAll, .yamlEncode, .protobufDecode, .protobufGet,
            .protobufList, .kubernetesObject, .base64Encode, .base64Decode, .hexEncode, .hexDecode, .hashSHA256,
            .hashHMAC, .hashCRC32, .globMatch, .prefixOf, .timeNow, .timeMonotonic, .timeRFC3339, .timeParse, .timeDate,
            .storeGet, .metricFromRecords, .kvPut, .kvDelete, .stateGet, .jwtKeys, .jwtDiscover, .jwtVerify,
            .bcryptVerify, .randomBytes, .sinkOpen,
            .sinkWrite, .sinkProblem, .sinkRecords, .recordsWrite, .sinkChanges, .secretEquals, .secretLength,
            .secretVerifyBcrypt, .secretVerifySHA256, .secretSHA256, .filePath, .fileRead, .requestWarn,
            .requestAnnotate, .requestSetClass, .requestRequire, .opSetValue, .opSetLease, .opSetKey, .opSetRangeEnd,
            .opSetLimit,
            .opSetTTL, .opPut, .opDelete, .opRequire, .credentialMetadata, .recordDecisions, .recordJSON, .recordCount,
            .providerGet, .providerPost, .test, .testCall, .ruleValidate, .ruleMutate, .ruleObserve, .declare,
            .ruleRead, .ruleEdit, .ruleIsDecoded:
            .none
        }
    }
}
