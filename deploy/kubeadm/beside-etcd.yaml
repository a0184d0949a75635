# A static pod that replaces the etcd of a kubeadm control plane while it runs (README.md).
# Replace ${NODE}, ${ADDRESS} and ${IMAGE}, for example with envsubst.
apiVersion: v1
kind: Pod
metadata:
  name: moonraft
  namespace: kube-system
spec:
  hostNetwork: true
  priorityClassName: system-node-critical
  securityContext:
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: moonraft
      # The drop-in image runs as root, so it can read etcd's keys.
      image: ${IMAGE}
      command:
        - moonraft
        - --name=${NODE}
        - --data-dir=/var/lib/moonraft
        # It serves no client before the cut-over. Afterwards it opens etcd's addresses as soon as they are free.
        - --cluster.await-migration=true
        - --clients.take-over=https://127.0.0.1:2379,https://${ADDRESS}:2379
        # Its own ports are etcd's plus 100.
        - --listen-client-urls=https://127.0.0.1:2479,https://${ADDRESS}:2479
        - --advertise-client-urls=https://${ADDRESS}:2479
        - --listen-peer-urls=https://${ADDRESS}:2480
        - --initial-advertise-peer-urls=https://${ADDRESS}:2480
        - --initial-cluster=${NODE}=https://${ADDRESS}:2480
        - --listen-metrics-urls=http://127.0.0.1:2481
        # The rest is as in etcd's manifest.
        - --cert-file=/etc/kubernetes/pki/etcd/server.crt
        - --key-file=/etc/kubernetes/pki/etcd/server.key
        - --trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt
        - --client-cert-auth=true
        - --peer-cert-file=/etc/kubernetes/pki/etcd/peer.crt
        - --peer-key-file=/etc/kubernetes/pki/etcd/peer.key
        - --peer-trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt
        - --peer-client-cert-auth=true
        - --watch-progress-notify-interval=5s
      resources:
        requests: {cpu: 100m, memory: 100Mi}
      volumeMounts:
        - {name: data, mountPath: /var/lib/moonraft}
        - {name: certificates, mountPath: /etc/kubernetes/pki/etcd, readOnly: true}
  volumes:
    - name: data
      hostPath: {path: /var/lib/moonraft, type: DirectoryOrCreate}
    - name: certificates
      hostPath: {path: /etc/kubernetes/pki/etcd, type: Directory}
