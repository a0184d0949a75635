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
