#!/usr/bin/env bash
# Installs the packages of dist/ in a clean Debian, and uses them as an administrator would: install, start, write,
# upgrade, remove, purge; then the archive and the image. Needs root, debootstrap and Debian's archive.
#
#   MOONRAFT_PREVIOUS_DEB  the package to upgrade from. Without it, it is this one with a lower version.
#
# At first no systemd runs in there, and scripts/start-unit.py starts the server as the unit says. Then
# scripts/boot-root.sh starts the real systemd. That part needs cgroup2, and says so if it is skipped.
set -euo pipefail
cd "$(dirname "$0")/.."

[ "$(id -u)" = 0 ] || { echo "needs root" >&2; exit 1; }
command -v debootstrap >/dev/null || scripts/install-deps.sh debootstrap
if [ -e dist/SHA256SUMS.asc ]; then
    echo "dist/ has a signed release, which is tested as it is"
else
    scripts/package.sh
    scripts/image.sh --no-build
fi
package="$(ls "$PWD"/dist/moonraft_*.deb)"
architecture="$(dpkg --print-architecture)"
work="$PWD/.build-package"
pristine="$work/root"
root="$work/test"
# A dependency that imports all of Foundation would exceed this, because ICU adds about 50 MB to a static link.
maximum_size_kb=95000

say() { printf '\n== %s\n' "$*"; }
fail() { printf 'FAILED: %s\n' "$*" >&2; exit 1; }

# ---- a clean Debian, made once ----
if [ ! -e "$pristine/ready" ]; then
    say "making a Debian in $pristine"
    rm -rf "$pristine"
    mirror="${DEBIAN_MIRROR:-$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)}"
    debootstrap --variant=minbase --include=cron,procps,systemd bookworm "$pristine" "$mirror" >"$work/debootstrap.log"
    umount "$pristine/proc" 2>/dev/null || true
    cp -L /etc/resolv.conf /etc/hosts "$pristine/etc/"
    chroot "$pristine" apt-get update -qq
    touch "$pristine/ready"
fi

keeper=""
booted=""
cgroup=""
shut_down() {
    if [ -n "$booted" ]; then
        kill -9 "$booted" || true
        wait "$booted" || true
        booted=""
    fi 2>/dev/null
    if [ -n "$cgroup" ]; then
        while grep -q 'populated 1' "$cgroup/cgroup.events"; do sleep 0.05; done
        find "$cgroup" -depth -type d -delete
        cgroup=""
    fi
}
clean_up() {
    shut_down
    # Ends everything that was started inside.
    if [ -n "$keeper" ]; then
        kill -9 "$keeper"
        wait
    fi 2>/dev/null
    mountpoint -q "$root/proc" && umount "$root/proc"
    rm -rf "$root" "$work/images" "$work/images.run"
}
trap clean_up EXIT

fresh_root() {
    mountpoint -q "$root/proc" && umount "$root/proc"
    rm -rf "$root"
    cp -a "$pristine" "$root"
    # Swift's runtime looks up its own threads there, so it must show the processes of the namespace.
    inside mount -t proc proc "$root/proc"
}

# Servers get a network of their own, so that they can have their usual ports, and processes that end with the first one.
unshare --net --pid --fork --kill-child bash -c 'sleep 3600 & wait' &
keeper=$!
until read -r -d " " first <"/proc/$keeper/task/$keeper/children"; do sleep 0.05; done
inside() { nsenter --target "$first" --net --pid "$@"; }
inside ip link set lo up
here() { inside chroot "$root" "$@"; }
apt() {
    chroot "$root" env DEBIAN_FRONTEND=noninteractive apt-get -qq -y --no-install-recommends "$@" >"$work/apt.log" 2>&1 ||
        { cat "$work/apt.log"; fail "apt-get $*"; }
}
start() {
    inside python3 scripts/start-unit.py "$root" moonraft.service >"$work/started"
    read -r server seconds <"$work/started"
    echo "ready after $seconds s"
}
stop() {
    inside kill "$server"
    while inside kill -0 "$server" 2>/dev/null; do sleep 0.05; done
}

say "install, start, write"
fresh_root
cp "$package" "$root/tmp/moonraft.deb"
apt --download-only install /tmp/moonraft.deb
begun="$(date +%s%N)"
apt install /tmp/moonraft.deb
start
here moonctl put hello world
echo "from apt install to the first put: $((($(date +%s%N) - begun) / 1000000)) ms, without the download"
size="$(chroot "$root" dpkg-query -W -f '${Installed-Size}' moonraft)"
echo "installed size: $size KiB"
[ "$size" -le "$maximum_size_kb" ] || fail "the package takes $size KiB, more than $maximum_size_kb"
[ "$(chroot "$root" stat -c %U:%a /var/lib/moonraft)" = moonraft:700 ] || fail "others can read the data"
here moonraft check --config /etc/moonraft/moonraft.toml
# The examples in its comments are valid too.
sed 's/^#\([a-z[]\)/\1/' "$root/etc/moonraft/moonraft.toml" >"$root/tmp/everything.toml"
here moonraft check --config /tmp/everything.toml

say "the tours of the README and the quickstart, by a user without privileges"
commands() { # PAGE HEADING prints the shell blocks of that section
    sed -n "/^## $2\$/,/^## /p" "$1" | sed -n '/^```sh/,/^```$/{/^```/!p}'
}
{
    echo 'cd "$(mktemp -d)"; /usr/share/moonraft/scripts/cluster.sh >/dev/null & trap "kill $!; wait" EXIT'
    echo 'until moonctl --endpoints 127.0.0.1:12379 endpoint health --cluster >/dev/null 2>&1; do sleep 0.2; done'
    echo 'export MOONCTL_ENDPOINTS=127.0.0.1:12379'
    commands README.md "Your first policy" | sed 's|^bin/||'
    commands docs/getting-started/quickstart.md "Script the cluster"
} >"$root/tmp/tour.sh"
begun=$SECONDS
inside timeout 120 chroot --userspec=nobody "$root" env HOME=/tmp bash /tmp/tour.sh >"$work/tour.log" 2>&1 || true
for printed in 'no deletes in /prod/' 'frozen until Monday' 'Undid 1 of 1 key'; do
    grep -q "$printed" "$work/tour.log" || { cat "$work/tour.log"; fail "the tour does not print: $printed"; }
done
echo "the commands of the tour: $((SECONDS - begun)) s"

say "the crontab line of the documents, by cron"
line="$(sed -n 's/^    17 \(\* \* \* \* .*snapshot save.*\)/* \1/p' docs/operating/backups.md)"
[ -n "$line" ] || fail "docs/operating/backups.md has no crontab line"
mkdir "$root/backup"
echo "${line//10.0.0.1/127.0.0.1}" | chroot "$root" crontab -
here cron

say "man pages and completions"
for page in man1/moonraft.1 man1/moonctl.1; do
    [ -s "$root/usr/share/man/$page.gz" ] || fail "no $page"
done
for program in moonraft moonctl; do
    [ -s "$root/usr/share/zsh/vendor-completions/_$program" ] || fail "no completion of $program for zsh"
    [ -s "$root/usr/share/fish/vendor_completions.d/$program.fish" ] || fail "no completion of $program for fish"
done
complete() { # WORD... completes the last one
    # shellcheck disable=SC2016
    here bash -c 'source "/usr/share/bash-completion/completions/$1"; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1))
        COMP_LINE="$*"; COMP_POINT=${#COMP_LINE}
        "_$1" "$1" "${@: -1}" "${@: -2:1}"; echo "${COMPREPLY[@]}"' - "$@"
}
[ "$(complete moonctl snap)" = snapshot ] || fail "moonctl snap<TAB>: $(complete moonctl snap)"
[ "$(complete moonctl snapshot sa)" = save ] || fail "moonctl snapshot sa<TAB>"
[ "$(complete moonctl get -w js)" = json ] || fail "moonctl get -w js<TAB>"
[ "$(complete moonraft serve --backup.fo)" = --backup.folder ] || fail "moonraft serve --backup.fo<TAB>"

say "the units"
systemd-analyze verify --man=no --root="$root" moonraft.service moonraft-{backup,drill}.{service,timer}
[ -L "$root/etc/systemd/system/multi-user.target.wants/moonraft.service" ] || fail "the service does not start at boot"
[ ! -e "$root/etc/systemd/system/timers.target.wants/moonraft-backup.timer" ] || fail "the timer starts by itself"
[ ! -e "$root/etc/systemd/system/timers.target.wants/moonraft-drill.timer" ] || fail "the drill starts by itself"
systemd-analyze security --offline=yes --threshold=20 --root="$root" moonraft.service | tail -1

say "a backup by the timer's service"
inside python3 scripts/start-unit.py "$root" moonraft-backup.service
ls "$root"/var/backups/moonraft/saved-*.db >/dev/null || fail "no backup"

say "what cron has done"
for _ in $(seq 70); do
    if ls "$root"/backup/*.db >/dev/null 2>&1; then break; fi
    sleep 1
done
here sh -c 'kill "$(cat /run/crond.pid)"'
here moonraft snapshot verify "/backup/$(ls "$root/backup")" || fail "cron made no backup"
stop

say "upgrade"
fresh_root
if [ -n "${MOONRAFT_PREVIOUS_DEB:-}" ]; then
    cp "$MOONRAFT_PREVIOUS_DEB" "$root/tmp/previous.deb"
else
    dpkg-deb --raw-extract "$package" "$work/repacked"
    sed -i 's/^Version: .*/Version: 0.0.1/' "$work/repacked/DEBIAN/control"
    dpkg-deb --root-owner-group -Zgzip -z1 --build "$work/repacked" "$root/tmp/previous.deb" >/dev/null
    rm -rf "$work/repacked"
fi
apt install /tmp/previous.deb
echo '# edited' >>"$root/etc/moonraft/moonraft.toml"
start
here moonctl put kept yes
stop
cp "$package" "$root/tmp/moonraft.deb"
apt install /tmp/moonraft.deb
tail -1 "$root/etc/moonraft/moonraft.toml" | grep -q edited || fail "the upgrade lost a change of the configuration"
start
[ "$(here moonctl get --print-value-only kept)" = yes ] || fail "the upgrade lost data"
stop

say "remove and purge"
apt remove moonraft
[ ! -e "$root/usr/bin/moonraft" ] || fail "the server is still there"
[ -e "$root/etc/moonraft/moonraft.toml" ] && [ -e "$root/var/lib/moonraft/member" ] || fail "remove deleted too much"
apt purge moonraft
[ ! -e "$root/etc/moonraft" ] || fail "purge left the configuration"
[ -e "$root/var/lib/moonraft/member" ] || fail "purge deleted data without being told to"
apt install /tmp/moonraft.deb
start
[ "$(here moonctl get --print-value-only kept)" = yes ] || fail "the data is gone"
stop
echo "moonraft moonraft/remove-data boolean true" | chroot "$root" debconf-set-selections
apt purge moonraft
[ ! -e "$root/var/lib/moonraft" ] || fail "purge kept data that was to go"

say "under systemd"
boot() {
    mkdir "$cgroups/moonraft-test-$$"
    cgroup="$cgroups/moonraft-test-$$"
    scripts/boot-root.sh "$root" "$cgroup" </dev/null &
    booted=$!
    soon "systemd does not start" is_booted
}
is_booted() { read -r -d " " init <"/proc/$booted/task/$booted/children" && system systemctl is-active -q multi-user.target; }
system() { nsenter --target "$init" --all env -i PATH=/usr/sbin:/usr/bin DEBIAN_FRONTEND=noninteractive "$@"; }
soon() { # COMPLAINT COMMAND...
    for _ in $(seq 150); do
        if "${@:2}" >/dev/null 2>&1; then return; fi
        sleep 0.2
    done
    fail "$1"
}
logged() { system journalctl --sync && system journalctl --unit "$1" --grep "$2" >/dev/null; }
property() { system systemctl show --value --property "$1" moonraft; }
has_restarted() { [ "$(property NRestarts)/$(property ActiveState)" = 1/active ]; }
timer_runs() { system systemctl is-active -q moonraft-backup.timer; }
under_systemd() {
    fresh_root
    umount "$root/proc"
    cp "$package" "$root/srv/moonraft.deb"
    # The package must work without what it does not depend on.
    apt purge procps
    apt --download-only install /srv/moonraft.deb
    boot
    system apt-get -qq -y --no-install-recommends install /srv/moonraft.deb >"$work/apt.log"
    # It does not wait for a server, so the service must have been ready.
    system moonctl endpoint status >/dev/null || fail "the service is not ready after the installation"
    system moonctl put kept yes
    system grep -q '^Seccomp:.2' "/proc/$(property MainPID)/status" || fail "the service has no filter for system calls"
    ! timer_runs || fail "the timer starts by itself"

    # With the examples of backups and plugins.
    sed -i -E 's/^#(\[backup|folder|\[\[plugin|name = "audit|config)/\1/' "$root/etc/moonraft/moonraft.toml"
    system systemctl restart moonraft
    soon "the service makes no backup" logged moonraft 'backup saved'
    system systemctl start moonraft-drill || fail "the drill fails"
    system moonctl defrag
    system systemctl reload moonraft || fail "the service cannot be reloaded"
    soon "the plugins were not loaded again" logged moonraft 'plugins reloaded'
    system systemctl kill --signal KILL moonraft
    soon "the service does not come back" has_restarted

    # The first of the two is down.
    echo MOONCTL_ENDPOINTS=127.0.0.1:1,127.0.0.1:2379 >"$root/etc/default/moonraft-backup"
    mkdir "$root/etc/systemd/system/moonraft-backup.timer.d"
    printf '[Timer]\nOnActiveSec=1\nRandomizedDelaySec=0\nAccuracySec=1\n' \
        >"$root/etc/systemd/system/moonraft-backup.timer.d/soon.conf"
    system systemctl enable -q --now moonraft-backup.timer
    soon "the timer makes no backup" logged moonraft-backup 'sha256 matches'
    ! logged moonraft-backup 'thread priority' || fail "the backup complains about its priority"

    before="$(property MainPID)"
    system dpkg --install /srv/moonraft.deb >"$work/apt.log"
    [ "$(property ActiveState)" = active ] && [ "$(property MainPID)" != "$before" ] || fail "an upgrade does not restart"
    timer_runs || fail "an upgrade stops the timer"

    shut_down
    boot
    [ "$(system moonctl get --print-value-only kept)" = yes ] || fail "the data is gone after a boot"
    timer_runs || fail "the timer does not start at boot"

    system dpkg --remove moonraft >"$work/apt.log"
    [ "$(property ActiveState)" = inactive ] && ! timer_runs || fail "remove leaves something running"
    shut_down
}
cgroups="$(findmnt --noheadings --first-only --types cgroup2 --output TARGET || true)"
if [ -w "$cgroups" ]; then under_systemd; else echo "SKIPPED: there is no cgroup2 to write to"; fi

say "the archive in any folder"
fresh_root
cp "$package" "$root/tmp/moonraft.deb"
apt install /tmp/moonraft.deb
apt remove moonraft # leaves the libraries
(cd dist && sha256sum --quiet --check SHA256SUMS)
tar -xzf "$(ls dist/moonraft-*-linux-"$architecture".tar.gz)" -C "$root/srv"
directory="$(basename "$root"/srv/moonraft-*)"
here "/srv/$directory/bin/moonraft" check --config "/srv/$directory/config/moonraft.toml"

say "the image"
command -v buildah >/dev/null || scripts/install-deps.sh buildah
images() { buildah --root "$work/images" --runroot "$work/images.run" --storage-driver vfs "$@"; }
rm -rf "$work/images" "$work/images.run"
container="$(images from --quiet "oci-archive:$(ls dist/moonraft-[0-9]*.oci.tar)")"
run() {
    inside buildah --root "$work/images" --runroot "$work/images.run" --storage-driver vfs run --isolation chroot \
        "$container" -- "$@"
}
run moonraft --config /etc/moonraft/moonraft.toml --name n1 2>"$work/image.log" &
for _ in $(seq 20); do
    if run moonctl endpoint health 2>/dev/null; then healthy=yes; break; fi
    sleep 0.5
done
[ "${healthy:-}" = yes ] || { cat "$work/image.log"; fail "the image is not healthy"; }

say "all well"
