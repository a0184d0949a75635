#!/usr/bin/env bash
# Does what kubeadm's unit for systemd does: it starts the kubelet again and again, once kubeadm has configured it.
while sleep 0.5; do
    [ -e /run/kubelet.enabled ] && [ -e /var/lib/kubelet/config.yaml ] || continue
    source /var/lib/kubelet/kubeadm-flags.env
    kubelet --config=/var/lib/kubelet/config.yaml --kubeconfig=/etc/kubernetes/kubelet.conf \
        --bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf $KUBELET_KUBEADM_ARGS &
    echo $! >/run/kubelet.pid
    wait
    rm /run/kubelet.pid
done
