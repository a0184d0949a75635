#!/usr/bin/env bash
# The first process of a machine, in new namespaces. It gives the machine its own /etc, /var, /run and /sys.
#
#   boot.sh NAME DIRECTORY CONTROLLER...
set -euo pipefail
name="$1" directory="$2" controllers=("${@:3}")

mkdir -p "$directory"/{etc/kubernetes/manifests,var/{home,lib,log,tmp}}
ln -s /run "$directory/var/run"
cp -a /etc/{alternatives,group,ld.so.cache,os-release,passwd} "$directory/etc/"
mount --bind "$directory/etc" /etc
mount --bind "$directory/var" /var
mount -t tmpfs run /run

mount -t sysfs -o ro sys /sys
mount -t tmpfs cgroups /sys/fs/cgroup
for controller in "${controllers[@]}"; do
    # Some systems mount two controllers together, such as cpu,cpuacct.
    options="$(cut -d: -f2 /proc/self/cgroup | grep --word-regexp "$controller")"
    mkdir "/sys/fs/cgroup/$controller"
    mount -t cgroup -o "${options/name=/none,name=}" cgroup "/sys/fs/cgroup/$controller"
done

# The guard. No namespace covers these settings, so they become read-only. The kubelet insists on three values, and gets
# files that have them. It also makes directories in /usr/libexec.
for settings in /proc/sys/{kernel,vm,fs}; do mount --bind -o ro "$settings" "$settings"; done
for setting in kernel/panic=10 kernel/panic_on_oops=1 vm/overcommit_memory=1; do
    file="$(mktemp --tmpdir=/run)"
    echo "${setting#*=}" >"$file"
    mount --bind "$file" "/proc/sys/${setting%=*}"
done
mount -t tmpfs libexec /usr/libexec
mount --make-rshared /

hostname "$name"
tr -d - </proc/sys/kernel/random/uuid >/etc/machine-id
echo "hosts: files dns" >/etc/nsswitch.conf
echo "nameserver 10.77.0.1" >/etc/resolv.conf
printf '%s\n' "127.0.0.1 localhost" "10.77.0.11 node1" "10.77.0.12 node2" "10.77.0.13 node3" >/etc/hosts
ip link set lo up
echo 1 >/proc/sys/net/ipv4/ip_forward

echo booted
# As the first process, the shell also collects orphans.
exec >/dev/null 2>&1
while true; do sleep infinity || true; done
