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
            .hookLeaseRanges, .jsonEncode, .jsonDecode,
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
            .ruleRead, .ruleEdit:
            .none
        }
    }
}
