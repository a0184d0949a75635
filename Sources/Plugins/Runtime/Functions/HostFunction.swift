import CMoonraftLua

/// The functions that the host offers to scripts. Their definitions say where they may be called and which capability
/// they need. The VMs, the editor types and the list in docs/plugins/reference.md are generated from them.
package enum HostFunction: Int32, CaseIterable {
    case logDebug, logInfo, logWarn, logError
    case hookSkip, hookPure, hookRecords, hookChanges
    case jsonEncode, jsonDecode, jsonArray, jsonIsArray, jsonShape, jsonSchema, jsonSet
    case regexCompile, regexTest, regexMatch, compiledTest, compiledMatch, compiledFind, compiledReplace
    case yamlDecode, yamlDecodeAll, yamlEncode, protobufDecode, protobufGet, protobufList, kubernetesObject
    case base64Encode, base64Decode, hexEncode, hexDecode
    case hashSHA256, hashHMAC, hashCRC32
    case globMatch, prefixOf
    case timeNow, timeMonotonic, timeRFC3339, timeParse, timeDate
    case storeGet, storeSet, storeDelete, storeIncrement
    case limitTake
    case metricIncrement, metricSet, metricObserve, metricFromRecords
    case kvGet, kvRange, kvCount, kvStats, kvFirst, kvAge, kvRevision, kvPut, kvDelete
    case leaseGet
    case stateGet, stateSet, stateIncrement
    case jwtKeys, jwtVerify, bcryptVerify
    case sinkOpen, sinkWrite, sinkProblem, sinkRecords, recordsWrite, sinkChanges
    case secretEquals, secretLength, secretVerifyBcrypt, secretVerifySHA256, secretSHA256
    case filePath, fileRead
    case requestWarn, requestAnnotate, requestRequire
    case opSetValue, opSetLease, opSetKey, opSetRangeEnd, opSetLimit, opSetTTL
    case opPut, opDelete, opRequire, opWillRun
    case credentialMetadata
    case recordDecisions, recordJSON, recordCount
    // Only in the driver VM of a test file.
    case test, testCall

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
        package let parameters: [Parameter]
        package let returns: [String]
        package let summary: String

        package init(
            _ module: String, _ name: String, _ phases: HookSet, _ parameters: [Parameter], returns: [String] = [],
            needs capability: PluginCapability? = nil, native: Bool = false, driver: Bool = false, _ summary: String
        ) {
            self.module = module
            self.name = name
            self.phases = phases
            self.parameters = parameters
            self.returns = returns
            self.capability = capability
            isNative = native
            isDriver = driver
            self.summary = summary
        }

        /// The hooks in which scripts may call it, for the documentation.
        package var places: String {
            if phases == .everything { return "everywhere" }
            if phases == .running { return "everywhere but at file scope" }
            return "in " + phases.hooks.map(\.name).joined(separator: ", ")
        }
    }

    /// Whether a hook with access to the store must wait here for a read index: at its first read, or at an earlier
    /// side effect that would be repeated if the hook ran again.
    var waitsForReadIndex: Bool {
        switch self {
        case .kvGet, .kvRange, .kvCount, .kvStats, .kvFirst, .kvAge, .kvRevision, .opWillRun, .leaseGet: true
        default: hasEffect
        }
    }

    /// Whether the call has a side effect.
    var hasEffect: Bool {
        switch self {
        case .storeSet, .storeDelete, .storeIncrement, .limitTake, .stateSet, .stateIncrement: true
        case .metricIncrement, .metricSet, .metricObserve: true
        case .logDebug, .logInfo, .logWarn, .logError: true
        default: false
        }
    }
}
