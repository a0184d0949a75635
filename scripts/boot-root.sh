#!/usr/bin/env bash
# Starts the systemd of a Debian root as its process 1, for tests. Needs root.
#
#   boot-root.sh ROOT CGROUP
#
# CGROUP is an empty directory in the tree of cgroup2. The system sees only that part of the tree. It has its own
# network, processes and mounts, and cannot change the kernel's settings. It ends when this process is killed.
set -euo pipefail

if [ "$$" != 1 ]; then
    echo "$$" >"$2/cgroup.procs"
    exec unshare --cgroup --ipc --mount --net --pid --uts --fork --kill-child "$0" "$@"
fi

mount --bind "$1" "$1"
cd "$1"
mount -t proc proc proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs dev
cp -a /dev/{null,zero,full,random,urandom,tty} dev/
mkdir dev/pts
mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
# Not chroot: the kernel rejects user namespaces in there, and the service asks for one.
pivot_root . mnt
umount --lazy /mnt
exec env -i container=test setpriv --bounding-set -sys_module,-sys_time,-sys_rawio /lib/systemd/systemd
