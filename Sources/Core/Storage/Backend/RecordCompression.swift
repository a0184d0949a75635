// Compressed records of bucket `key`:
//
//   1 · length of the plain value u32 · CRC32C of the plain record u32 · the KeyValue, whose value is an LZ4 block
//
// Numbers are little-endian. No protobuf message begins with 1. The key and the revisions stay readable, so a damaged
// value does not hide its key.
//
// LZ4 is much faster than zstd. For the objects of a real API server, with 2.5 kB on average, the codecs alone need 7.6
// and 19 microseconds to compress one, and 1.1 and 6.6 to decompress it, on a virtual machine with two cores. They
// leave 0.36 and 0.31 of the bytes.

import CMoonraftLZ4
import CMoonraftSupport
import MoonraftKVCodec

/// A compressed record, taken apart.
struct CompressedRecord {
    static let prefixBytes = 9
    private static let tag: UInt8 = 1
    private static let lengthOffset = 1
    private static let checksumOffset = 5

    /// Its value is compressed.
    let fields: KeyValueView
    let valueBytes: Int
    /// The CRC32C of the plain record.
    let plainChecksum: UInt32

    @inline(__always) static func isCompressed(_ record: UnsafeRawBufferPointer) -> Bool {
        record.count > prefixBytes && record[0] == tag
    }

    /// The `KeyValue` message in a plain or compressed record.
    @inline(__always) static func message(in record: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
        isCompressed(record) ? UnsafeRawBufferPointer(rebasing: record[prefixBytes...]) : record
    }

    static func writePrefix(of plain: UnsafeRawBufferPointer, valueBytes: Int, to stored: UnsafeMutableRawBufferPointer)
    {
        stored[0] = tag
        stored.storeBytes(of: UInt32(valueBytes).littleEndian, toByteOffset: lengthOffset, as: UInt32.self)
        let checksum = moonraft_crc32c(0, plain.baseAddress, plain.count)
        stored.storeBytes(of: checksum.littleEndian, toByteOffset: checksumOffset, as: UInt32.self)
    }

    /// Nil for a plain or a malformed record.
    @inline(__always) init?(_ record: UnsafeRawBufferPointer) {
        func number(at offset: Int) -> UInt32 {
            record.loadUnaligned(fromByteOffset: offset, as: UInt32.self).littleEndian
        }
        guard Self.isCompressed(record), let fields = try? KeyValueView(Self.message(in: record)) else { return nil }
        self.fields = fields
        valueBytes = Int(number(at: Self.lengthOffset))
        plainChecksum = number(at: Self.checksumOffset)
        guard valueBytes <= RecordCodec.maxValueBytes, !fields.value.isEmpty, fields.value.count <= valueBytes else {
            return nil
        }
    }

    /// The length of the plain record.
    var plainBytes: Int { fields.encodedSize - dataFieldSize(fields.value.count) + dataFieldSize(valueBytes) }

    /// A plain record that has the right fields, but zeros for a value.
    var placeholder: [UInt8] {
        [UInt8](repeating: 0, count: valueBytes).withUnsafeBytes { value in
            var plain = fields
            plain.value = value
            return plain.encoded
        }
    }
}

/// Compresses and decompresses records for one thread. A result is valid until the next call.
package final class RecordCodec {
    /// Longer values stay plain. This limits the memory that a record of an untrusted file can demand.
    package static let maxValueBytes = 64 << 20
    /// Shorter values save too little.
    private static let minValueBytes = 512
    /// The protobuf tag of the value in a `KeyValue`.
    private static let valueTag: UInt8 = 5 << 3 | 2
    private static let zeros = [UInt8](repeating: 0, count: 6 << 10)
    /// LMDB gives a longer record whole pages.
    private static let maxInlineBytes = 2_000
    private static let pageBytes = 4_096

    private var backoff = CompressionBackoff()
    private var value = ScratchBuffer()
    private var record = ScratchBuffer()

    package init() {}

    /// Nil if the record should stay as it is.
    func compress(_ plain: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer? {
        guard plain.count > Self.minValueBytes, let fields = try? KeyValueView(plain),
            (Self.minValueBytes...Self.maxValueBytes).contains(fields.value.count),
            !backoff.skips(bytes: plain.count), isCanonical(plain, fields)
        else { return nil }
        let stored = compress(plain, fields)
        backoff.noteAttempt(bytes: plain.count, succeeded: stored != nil)
        return stored
    }

    /// The plain form of a stored record, without its author; nil if it is malformed.
    @inline(__always) package func plain(_ stored: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer? {
        let record = AuthoredRecord(stored).record
        return CompressedRecord.isCompressed(record) ? CompressedRecord(record).flatMap(decompress) : record
    }

    /// True for a plain record.
    func matchesPlainChecksum(_ stored: UnsafeRawBufferPointer) -> Bool {
        guard let record = CompressedRecord(AuthoredRecord(stored).record) else { return true }
        return decompress(record) != nil
    }

    /// Continues a CRC32C with the plain form of a record.
    func extend(_ checksum: UInt32, with stored: CompressedRecord) -> UInt32 {
        // A CRC is linear: that of A and B is that of B, plus that of A moved past as many zeros as B has bytes.
        let length = stored.plainBytes
        var moved = ~checksum
        Self.zeros.withUnsafeBytes { zeros in
            for offset in stride(from: 0, to: length, by: zeros.count) {
                moved = moonraft_crc32c(moved, zeros.baseAddress, min(zeros.count, length - offset))
            }
        }
        return ~moved ^ stored.plainChecksum
    }

    /// Whether a record has become so much shorter that this is worth the time of its writer and its readers.
    static func isWorthwhile(plainBytes: Int, storedBytes: Int) -> Bool {
        let before = space(for: plainBytes)
        let after = space(for: storedBytes)
        if before <= pageBytes { return 5 * after <= 3 * before }
        // For a long value, compression would be most of the cost of a put.
        return 2 * after <= before || (after < before && 2 * storedBytes <= plainBytes)
    }

    /// About how much of the file a record takes, with its trailer and the header of its page.
    private static func space(for length: Int) -> Int {
        length <= maxInlineBytes ? length : ((length + 23) / pageBytes + 1) * pageBytes
    }

    private func compress(
        _ plain: UnsafeRawBufferPointer, _ fields: KeyValueView
    ) -> UnsafeRawBufferPointer? {
        let target = value.take(fields.value.count)
        guard let count = ValueCodec.compress(fields.value, to: target) else { return nil }
        var compressed = fields
        compressed.value = UnsafeRawBufferPointer(rebasing: target[..<count])
        let prefixBytes = CompressedRecord.prefixBytes
        let length = prefixBytes + compressed.encodedSize
        guard Self.isWorthwhile(plainBytes: plain.count, storedBytes: length) else { return nil }
        let stored = UnsafeMutableRawBufferPointer(rebasing: record.take(plain.count)[..<length])
        CompressedRecord.writePrefix(of: plain, valueBytes: fields.value.count, to: stored)
        if let start = stored.baseAddress { compressed.encode(to: start + prefixBytes) }
        return UnsafeRawBufferPointer(stored)
    }

    private func decompress(_ stored: CompressedRecord) -> UnsafeRawBufferPointer? {
        let plain = record.take(stored.plainBytes)
        let gap = Self.encode(stored.fields, leaving: stored.valueBytes, to: plain)
        guard ValueCodec.decompress(stored.fields.value, to: .init(rebasing: plain[gap])) else {
            return nil
        }
        // Hashes trust this checksum, so no comparison of members would notice a value that differs from it.
        guard stored.plainChecksum == moonraft_crc32c(0, plain.baseAddress, plain.count) else { return nil }
        return UnsafeRawBufferPointer(plain)
    }

    /// An imported record may be encoded in another way than `decompress` would restore.
    private func isCanonical(_ plain: UnsafeRawBufferPointer, _ fields: KeyValueView) -> Bool {
        guard plain.count == fields.encodedSize else { return false }
        let restored = record.take(plain.count)
        let gap = Self.encode(fields, leaving: fields.value.count, to: restored)
        func isEqual(in part: Range<Int>) -> Bool {
            KeyRange.compare(
                UnsafeRawBufferPointer(rebasing: plain[part]), UnsafeRawBufferPointer(rebasing: restored[part])) == 0
        }
        return isEqual(in: 0..<gap.lowerBound) && isEqual(in: gap.upperBound..<plain.count)
    }

    /// Writes a `KeyValue` except for the bytes of its value, and returns their place.
    private static func encode(
        _ fields: KeyValueView, leaving valueBytes: Int, to target: UnsafeMutableRawBufferPointer
    ) -> Range<Int> {
        guard let start = target.baseAddress else { preconditionFailure("no memory for a record") }
        var head = fields
        head.value = UnsafeRawBufferPointer(start: nil, count: 0)
        head.lease = 0
        head.encode(to: start)
        var cursor = RawCursor(start + head.encodedSize)
        cursor.byte(valueTag)
        cursor.varint(UInt64(valueBytes))
        var tail = KeyValueView()
        tail.lease = fields.lease
        tail.encode(to: cursor.pointer + valueBytes)
        let offset = cursor.pointer - start
        return offset..<offset + valueBytes
    }
}

/// Memory that is reused for one result after the other.
private struct ScratchBuffer: ~Copyable {
    /// More is kept only while long results follow each other.
    private static let keptBytes = 256 << 10

    private var memory = UnsafeMutableRawBufferPointer(start: nil, count: 0)

    deinit { memory.deallocate() }

    mutating func take(_ count: Int) -> UnsafeMutableRawBufferPointer {
        if count > memory.count || memory.count > max(Self.keptBytes, 4 * count) {
            memory.deallocate()
            memory = .allocate(byteCount: count + count / 4, alignment: 8)
        }
        return UnsafeMutableRawBufferPointer(rebasing: memory[..<count])
    }
}

/// Skips most attempts to compress while all of them fail, as with encrypted values. One success ends that.
///
/// It counts bytes, so many short values that fail do not keep a long one from being tried.
struct CompressionBackoff {
    /// So many attempts in a row may fail without consequence.
    static let toleratedFailures = 16
    /// After each further failure, this many times its bytes are skipped.
    static let skipFactor = 7

    private var failures = 0
    private var bytesToSkip = 0

    mutating func skips(bytes: Int) -> Bool {
        guard bytes <= bytesToSkip else { return false }
        bytesToSkip -= bytes
        return true
    }

    mutating func noteAttempt(bytes: Int, succeeded: Bool) {
        failures = succeeded ? 0 : failures + 1
        bytesToSkip = failures > Self.toleratedFailures ? Self.skipFactor * bytes : 0
    }
}

/// Text that most objects of Kubernetes contain, above all in their `managedFields`. LZ4 refers to it as if it preceded each value.
/// It is not learned from a member's data, because it would then keep parts of deleted secrets.
///
/// It is a part of the format. Any change makes stored records unreadable.
package enum CompressionDictionary {
    package static let bytes = Array(text.utf8.filter { $0 != UInt8(ascii: "\n") })

    private static let text = #"""
        kubelet has sufficient memory available kubelet has no disk pressure kubelet has sufficient PID available
        kubelet is posting ready status Deployment has minimum availability.  has successfully progressed. Scaled up
        replica set  Successfully assigned  Container image   already present on machine Successfully pulled image
        Created container:  Started container  Stopping container  Created pod:  containers with unready status: [
        hugepages-1Gi hugepages-2Mi ephemeral-storage InternalIP Hostname beta.kubernetes.io/arch
        topology.kubernetes.io/region topology.kubernetes.io/zone node.kubernetes.io/instance-type
        volumes.kubernetes.io/controller-managed-attach-detach node.alpha.kubernetes.io/ttl registry.k8s.io/
        docker.io/library/ KubeletHasSufficientMemory KubeletHasNoDiskPressure KubeletHasSufficientPID KubeletReady
        rbac.authorization.k8s.io/v1 flowcontrol.apiserver.k8s.io/v1 discovery.k8s.io/v1 EndpointSlice
        endpointslice-controller.k8s.io endpointslice.kubernetes.io/managed-by kubernetes.io/service-name
        endpoints.kubernetes.io/last-change-trigger-time coordination.k8s.io/v1 kube-node-lease kube-system
        ServiceAccount ConfigMap StatefulSet DaemonSet Deployment RollingUpdate MinimumReplicasAvailable
        NewReplicaSetAvailable deployment.kubernetes.io/desired-replicas deployment.kubernetes.io/max-replicas
        kubectl-client-side-apply kubectl.kubernetes.io/last-applied-configuration batch.kubernetes.io/controller-uid
        SuccessfulCreate ScalingReplicaSet replicaset-controller deployment-controller spec.containers{ events.k8s.io/v1
        PreemptLowerPriority /dev/termination-log IfNotPresent ClusterFirst default-scheduler
        /var/run/secrets/kubernetes.io/serviceaccount kube-api-access- kube-root-ca.crt metadata.namespace
        node.kubernetes.io/not-ready Exists NoExecute node.kubernetes.io/unreachable NoSchedule Burstable BestEffort
        Guaranteed containerd:// @sha256: ContainerCreating ContainersNotReady Pending Running Disabled ReplicaSet
        apps/v1 kube-controller-manager kubelet Update FieldsV1
        {"f:status":{"f:conditions":{"k:{\"type\":\"DiskPressure\"}":{"f:lastHeartbeatTime":{}},
        "k:{\"type\":\"MemoryPressure\"}":{"f:lastHeartbeatTime":{}},
        "k:{\"type\":\"PIDPressure\"}":{"f:lastHeartbeatTime":{}}},"f:images":{}}}
        {"f:spec":{"f:progressDeadlineSeconds":{},"f:replicas":{},"f:revisionHistoryLimit":{},"f:selector":{},
        "f:strategy":{"f:rollingUpdate":{".":{},"f:maxSurge":{},"f:maxUnavailable":{}},"f:type":{}},"f:template":{}}}
        {"f:status":{"f:availableReplicas":{},"f:conditions":{".":{},"k:{\"type\":\"Available\"}":{".":{},
        "f:lastTransitionTime":{},"f:lastUpdateTime":{},"f:message":{},"f:reason":{},"f:status":{},"f:type":{}},
        "k:{\"type\":\"Progressing\"}":{".":{},"f:lastTransitionTime":{},"f:lastUpdateTime":{},"f:message":{},
        "f:reason":{},"f:status":{},"f:type":{}}},"f:fullyLabeledReplicas":{},"f:observedGeneration":{},
        "f:readyReplicas":{},"f:replicas":{},"f:unavailableReplicas":{},"f:updatedReplicas":{}}}
        {"f:spec":{"f:acquireTime":{},"f:holderIdentity":{},"f:leaseDurationSeconds":{},"f:leaseTransitions":{},
        "f:renewTime":{}}}
        {"f:count":{},"f:firstTimestamp":{},"f:involvedObject":{},"f:lastTimestamp":{},"f:message":{},"f:reason":{},
        "f:reportingComponent":{},"f:reportingInstance":{},"f:source":{"f:component":{},"f:host":{}},"f:type":{}}
        {"f:metadata":{"f:annotations":{".":{},"f:deployment.kubernetes.io/revision":{},"f:prometheus.io/port":{},
        "f:prometheus.io/scrape":{}},"f:generateName":{},"f:labels":{".":{},"f:app.kubernetes.io/component":{},
        "f:app.kubernetes.io/instance":{},"f:app.kubernetes.io/managed-by":{},"f:app.kubernetes.io/name":{},
        "f:app.kubernetes.io/part-of":{},"f:app.kubernetes.io/version":{},"f:controller-revision-hash":{},
        "f:helm.sh/chart":{},"f:pod-template-hash":{}},"f:ownerReferences":{".":{},"k:{\"uid\":\"\"}":{}}},
        "f:spec":{"f:affinity":{".":{},"f:podAntiAffinity":{".":{},
        "f:preferredDuringSchedulingIgnoredDuringExecution":{}}},"f:containers":{"k:{\"name\":\"\"}":{".":{},
        "f:args":{},"f:command":{},"f:env":{".":{},"k:{\"name\":\"\"}":{".":{},"f:name":{},"f:value":{}},
        "k:{\"name\":\"POD_NAME\"}":{".":{},"f:name":{},"f:valueFrom":{".":{},"f:fieldRef":{},"f:secretKeyRef":{}}}},
        "f:image":{},"f:imagePullPolicy":{},"f:livenessProbe":{".":{},"f:failureThreshold":{},"f:httpGet":{".":{},
        "f:path":{},"f:port":{},"f:scheme":{}},"f:initialDelaySeconds":{},"f:periodSeconds":{},"f:successThreshold":{},
        "f:timeoutSeconds":{}},"f:name":{},"f:ports":{".":{},"k:{\"containerPort\":8080,\"protocol\":\"TCP\"}":{".":{},
        "f:containerPort":{},"f:name":{},"f:protocol":{}}},"f:readinessProbe":{".":{},"f:failureThreshold":{},
        "f:httpGet":{".":{},"f:path":{},"f:port":{},"f:scheme":{}},"f:initialDelaySeconds":{},"f:periodSeconds":{},
        "f:successThreshold":{},"f:timeoutSeconds":{}},"f:resources":{".":{},"f:limits":{".":{},"f:cpu":{},
        "f:memory":{}},"f:requests":{".":{},"f:cpu":{},"f:memory":{}}},"f:securityContext":{".":{},
        "f:allowPrivilegeEscalation":{},"f:capabilities":{".":{},"f:drop":{}},"f:readOnlyRootFilesystem":{},
        "f:runAsNonRoot":{}},"f:terminationMessagePath":{},"f:terminationMessagePolicy":{},"f:volumeMounts":{".":{},
        "k:{\"mountPath\":\"/\"}":{".":{},"f:mountPath":{},"f:name":{},"f:readOnly":{}}}}},"f:dnsPolicy":{},
        "f:enableServiceLinks":{},"f:nodeSelector":{},"f:restartPolicy":{},"f:schedulerName":{},"f:securityContext":{},
        "f:serviceAccount":{},"f:serviceAccountName":{},"f:terminationGracePeriodSeconds":{},"f:tolerations":{},
        "f:volumes":{".":{},"k:{\"name\":\"\"}":{".":{},"f:configMap":{".":{},"f:defaultMode":{},"f:name":{}},
        "f:emptyDir":{},"f:name":{},"f:secret":{".":{},"f:defaultMode":{},"f:secretName":{}}}}}}
        {"f:status":{"f:conditions":{".":{},"k:{\"type\":\"ContainersReady\"}":{".":{},"f:lastProbeTime":{},
        "f:lastTransitionTime":{},"f:observedGeneration":{},"f:status":{},"f:type":{}},
        "k:{\"type\":\"Initialized\"}":{".":{},"f:lastProbeTime":{},"f:lastTransitionTime":{},
        "f:observedGeneration":{},"f:status":{},"f:type":{}},"k:{\"type\":\"PodReadyToStartContainers\"}":{".":{},
        "f:lastProbeTime":{},"f:lastTransitionTime":{},"f:observedGeneration":{},"f:status":{},"f:type":{}},
        "k:{\"type\":\"PodScheduled\"}":{".":{},"f:lastProbeTime":{},"f:lastTransitionTime":{},
        "f:observedGeneration":{},"f:status":{},"f:type":{}},"k:{\"type\":\"Ready\"}":{".":{},"f:lastProbeTime":{},
        "f:lastTransitionTime":{},"f:observedGeneration":{},"f:status":{},"f:type":{}}},"f:containerStatuses":{},
        "f:hostIP":{},"f:hostIPs":{},"f:observedGeneration":{},"f:phase":{},"f:podIP":{},"f:podIPs":{".":{},
        "k:{\"ip\":\"10.\"}":{".":{},"f:ip":{}}},"f:startTime":{}}}
        """#
}

/// Compresses and decompresses bytes with LZ4 and the ``CompressionDictionary``. Lengths must fit into 31 bits.
enum ValueCodec {
    /// A longer value gains little from the dictionary, and LZ4 is up to twice as fast without it.
    private static let maxBytesWithDictionary = 24 << 10

    // These are only read, and never freed.
    nonisolated(unsafe) private static let dictionary = {
        let bytes = UnsafeMutableRawBufferPointer.allocate(byteCount: CompressionDictionary.bytes.count, alignment: 8)
        bytes.copyBytes(from: CompressionDictionary.bytes)
        return UnsafeRawBufferPointer(bytes)
    }()
    nonisolated(unsafe) private static let lz4Index = moonraft_lz4_index(
        dictionary.baseAddress, Int32(dictionary.count))

    /// - Returns: the length of the result; nil if it does not fit.
    static func compress(_ plain: UnsafeRawBufferPointer, to target: UnsafeMutableRawBufferPointer) -> Int? {
        let index = plain.count <= maxBytesWithDictionary ? lz4Index : nil
        let count = moonraft_lz4_compress(
            index, plain.baseAddress, Int32(plain.count), target.baseAddress, Int32(target.count))
        return count > 0 ? Int(count) : nil
    }

    /// - Returns: whether `stored` is well-formed and fills `target` exactly.
    static func decompress(_ stored: UnsafeRawBufferPointer, to target: UnsafeMutableRawBufferPointer) -> Bool {
        let count = LZ4_decompress_safe_usingDict(
            stored.baseAddress, target.baseAddress, Int32(stored.count), Int32(target.count),
            dictionary.baseAddress, Int32(dictionary.count))
        return count == target.count
    }
}
