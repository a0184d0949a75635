#!/usr/bin/env bash
# Runs the tests that need a real Kubernetes (README.md).
#
#   run.sh [--no-build] [PYTEST ARGUMENT...]   makes the images and runs the tests. --keep-lab leaves the lab running
#   run.sh in NUMBER COMMAND...                runs a command in a machine of a lab that was kept
#   run.sh down                                stops a lab that was kept
set -euo pipefail
cd "$(dirname "$0")/../../.."
export PYTHONDONTWRITEBYTECODE=1
work=.build-kubernetes

fail() {
    echo "the tests with Kubernetes need $1" >&2
    exit 1
}
[ "$(id -u)" -eq 0 ] || fail "root, to make namespaces and cgroups"
case "${1:-}" in in | down) exec python3 Tests/Long/kubernetes/support/lab.py "$@" ;; esac

[ -e /sys/fs/cgroup/pids/cgroup.procs ] || fail "cgroup v1; boot with systemd.unified_cgroup_hierarchy=0"
[[ ! "$PWD" =~ ^/(var|run|etc)/ ]] || fail "a checkout outside of /var, /run and /etc, which each machine replaces"

# ---- tools ----
scripts/install-deps.sh curl iproute2 procps python3 python3-venv
conda=(kubernetes-{server,node,client}=1.34.3 runc cni-plugins)
# Debian's containerd would start a service if it were installed, so it is only unpacked.
debian=(containerd iptables libip4tc2 libip6tc2 libnetfilter-conntrack3 libnfnetlink0)
if [ "$(cat "$work/fetched" 2>/dev/null)" != "${conda[*]} ${debian[*]}" ]; then
    command -v micromamba >/dev/null || fail "micromamba, to fetch Kubernetes from conda-forge"
    rm -rf "$work"/{tools,debian,images}
    mkdir -p "$work/debian"
    micromamba create --yes --quiet --prefix "$PWD/$work/tools" --channel conda-forge "${conda[@]}"
    (cd "$work/debian" && apt-get download -qq "${debian[@]}" && for file in *.deb; do dpkg -x "$file" .; done)
    echo "${conda[*]} ${debian[*]}" >"$work/fetched"
fi
[ -x .build-etcd-newest/usr/bin/etcd ] || scripts/debian-etcd.sh >/dev/null
python="$(scripts/venv.sh)"
HELM_3="$(scripts/helm.sh 3)" HELM_4="$(scripts/helm.sh 4)"
export HELM_3 HELM_4 PATH="$(dirname "$HELM_4"):$PATH"

# ---- tests ----
if [ "${1:-}" = --no-build ]; then
    shift
    scripts/image.sh --no-build
else
    scripts/image.sh
fi
cd Tests/Long/kubernetes
# pytest stops the lab itself, unless it is killed.
[[ " $* " == *" --keep-lab "* ]] || trap 'python3 support/lab.py down' EXIT
"$python" -m pytest --verbose "$@"
