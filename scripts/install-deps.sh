#!/usr/bin/env bash
# Installs the Debian packages that are missing, and asks for nothing when none is.
#
#   install-deps.sh             what building and running needs
#   install-deps.sh --test      what the end-to-end tests need besides, with Prometheus in .build-prometheus, etcd 3.4 in
#                               .build-etcd, rsyslog in .build-rsyslog, and proxies in .build-nginx and .build-haproxy
#   install-deps.sh --clickhouse  ClickHouse and the libraries that it lacks, in .build-clickhouse, for the long tests
#   install-deps.sh --package   what scripts/package.sh needs besides
#   install-deps.sh --image     what scripts/image.sh needs besides
#   install-deps.sh PACKAGE...  these packages
set -euo pipefail

build=(liblua5.4-dev liblmdb-dev libnghttp2-dev libpcre2-dev zlib1g-dev libzstd-dev libcrypt-dev libssl-dev
    libcurl4-openssl-dev libexpat1-dev libyaml-dev liblz4-dev libjs-dygraphs g++ git ca-certificates)
# etcdctl 3.4; etcd and etcdctl 3.5 come from PyPI. PostgreSQL is for the tests with Patroni, tzdata for policies that ask
# for the time of day, and Chromium with the tools of its certificate store for the console. The libraries are for rsyslog and logrotate.
test=(etcd-client python3 python3-venv curl postgresql tzdata chromium libnss3-tools libestr0 libfastjson4 protobuf-compiler
    libprotobuf-dev age zstd gnupg libpopt0)

packing=(debhelper python3)
# The images take their authorities, OpenSSL's settings and the time zones from this system.
image=(umoci binutils ca-certificates openssl tzdata)

case "${1:-}" in
    "") wanted=("${build[@]}") ;;
    --package) wanted=("${packing[@]}") ;;
    --image) wanted=("${image[@]}") ;;
    --clickhouse) wanted=(clickhouse-server) ;;
    --test) wanted=("${test[@]}") ;;
    *) wanted=("$@") ;;
esac

if ! command -v swift >/dev/null; then
    echo "swift is not on the PATH; install Swift 6.3 or later from https://www.swift.org/install/linux" >&2
    exit 1
fi
if ! command -v dpkg-query >/dev/null; then
    echo "not a Debian system; make sure that it has what these packages hold: ${wanted[*]}" >&2
    exit 0
fi

is_installed() { [ "$(dpkg-query -W -f '${db:Status-Status}' "$1" 2>/dev/null)" = installed ]; }

# Some packages start a service when they are installed, so they are only unpacked.
# $1: package, $2: program, $3: directory, the rest: libraries to unpack with it.
unpack() {
    local directory
    directory="$(dirname "$0")/../$3"
    [ -x "$directory/usr/bin/$2" ] || [ -x "$directory/usr/sbin/$2" ] && return
    echo "unpacking $1"
    mkdir -p "$directory"
    (cd "$directory" && apt-get download -qq "$1" "${@:4}" &&
        printf '%s\n' *.deb | xargs -I{} dpkg -x {} . && rm ./*.deb)
}
if [ "${1:-}" = --clickhouse ]; then
    mapfile -t libraries < <(apt-get install --simulate --no-install-recommends clickhouse-server | awk '/^Inst/ { print $2 }')
    unpack clickhouse-server clickhouse-server .build-clickhouse "${libraries[@]}"
    exit
fi
if [ "${1:-}" = --test ]; then
    command -v prometheus >/dev/null || unpack prometheus prometheus .build-prometheus ||
        echo "there is no Prometheus, so the tests of alerts cannot run" >&2
    unpack rsyslog rsyslogd .build-rsyslog || echo "there is no rsyslog, so the tests that need it cannot run" >&2
    unpack logrotate logrotate .build-logrotate || echo "there is no logrotate, so the tests that need it cannot run" >&2
    unpack etcd-server etcd .build-etcd || echo "there is no etcd 3.4, so the tests that need it cannot run" >&2
    unpack nginx nginx .build-nginx || echo "there is no nginx, so the tests that need it cannot run" >&2
    unpack haproxy haproxy .build-haproxy liblua5.3-0 libopentracing-c-wrapper0 libopentracing1 ||
        echo "there is no HAProxy, so the tests that need it cannot run" >&2
fi

missing=()
for package in "${wanted[@]}"; do
    is_installed "$package" && continue
    # Of g++ only the C++ library is needed, which other packages bring too.
    [[ "$package" == g++ ]] && ls /usr/include/c++/*/string >/dev/null 2>&1 && continue
    missing+=("$package")
done
[ ${#missing[@]} -eq 0 ] && exit 0

as_root=()
if [ "$(id -u)" -ne 0 ]; then
    if ! command -v sudo >/dev/null; then
        echo "these packages are missing and there is no sudo to install them with: ${missing[*]}" >&2
        exit 1
    fi
    as_root=(sudo)
fi
echo "installing ${missing[*]}"
"${as_root[@]}" apt-get update -qq
# Debian's PostgreSQL would make a database and start it. With this file it does not.
if [[ " ${missing[*]} " == *" postgresql "* ]]; then
    "${as_root[@]}" mkdir -p /etc/postgresql-common
    echo "create_main_cluster = false" | "${as_root[@]}" tee /etc/postgresql-common/createcluster.conf >/dev/null
fi
"${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}"
