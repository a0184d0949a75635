#!/usr/bin/env bash
# Runs containerd, with a bridge for the pods.
#
#   containerd.sh POD_NETWORK
set -euo pipefail

mkdir -p /etc/containerd /etc/cni/net.d
cat >/etc/containerd/config.toml <<END
version = 2

[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "lab.invalid/pause:3.10.1"
# The lab may itself run in a container, which allows none of these.
restrict_oom_score_adj = true
disable_apparmor = true
disable_hugetlb_controller = true
cni.bin_dir = "$LAB_WORK/tools/lib/cni"

[plugins."io.containerd.internal.v1.opt"]
# The default is /opt, which belongs to the real computer.
path = "/var/opt"
END
cat >/etc/cni/net.d/pods.conflist <<END
{
  "cniVersion": "0.4.0",
  "name": "pods",
  "plugins": [
    {
      "type": "bridge",
      "isGateway": true,
      "ipam": {"type": "host-local", "subnet": "$1", "routes": [{"dst": "0.0.0.0/0"}]}
    }
  ]
}
END
exec containerd
