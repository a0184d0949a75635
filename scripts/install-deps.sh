#!/usr/bin/env bash
# Checks the version of Swift, and installs the Debian packages that are missing. It asks for nothing when none is. If it
# cannot install them, one message names them all.
#
#   install-deps.sh             what building and running needs
#   install-deps.sh --quick     the same for a debug build, which can do without the console's charts
#   install-deps.sh --smoke     that, and what `make test` needs
#   install-deps.sh --test      what all end-to-end tests need besides, with Prometheus in .build-prometheus, etcd 3.4 in
#                               .build-etcd, rsyslog in .build-rsyslog, and proxies in .build-nginx and .build-haproxy
#   install-deps.sh --clickhouse  ClickHouse and the libraries that it lacks, in .build-clickhouse, for the long tests
#   install-deps.sh --package   what scripts/package.sh needs besides
#   install-deps.sh --image     what scripts/image.sh needs besides
#   install-deps.sh PACKAGE...  these packages
set -euo pipefail

min_swift=6.3
min_curl=7.77

# Each with a header that shows it, also on a system without dpkg. Of g++, only the C++ library is needed.
declare -A libraries=(
    [liblua5.4-dev]=lua5.4/lua.h [liblmdb-dev]=lmdb.h [libnghttp2-dev]=nghttp2/nghttp2.h [libpcre2-dev]=pcre2.h
    [zlib1g-dev]=zlib.h [libzstd-dev]=zstd.h [libcrypt-dev]=crypt.h [libssl-dev]=openssl/ssl.h
    [libcurl4-openssl-dev]=curl/curl.h [libexpat1-dev]=expat.h [libyaml-dev]=yaml.h [liblz4-dev]=lz4.h [g++]=string)
charts=libjs-dygraphs
build=("${!libraries[@]}" git ca-certificates $charts)
smoke=(python3 python3-venv openssl tzdata lua-check shellcheck)
# etcdctl 3.4; etcd and etcdctl 3.5 come from PyPI. PostgreSQL is for the tests with Patroni, tzdata for policies that ask
# for the time of day, and Chromium with the tools of its certificate store for the console. The libraries are for rsyslog and logrotate.
test=("${smoke[@]}" etcd-client curl postgresql chromium libnss3-tools libestr0 libfastjson4 protobuf-compiler
    libprotobuf-dev age zstd gnupg libpopt0)

packing=(debhelper python3)
# The images take their authorities, OpenSSL's settings and the time zones from this system.
image=(umoci binutils ca-certificates openssl tzdata)

optional=
case "${1:-}" in
    "") wanted=("${build[@]}") ;;
    --quick) wanted=("${build[@]}") optional=$charts ;;
    --smoke) wanted=("${build[@]}" "${smoke[@]}") optional=$charts ;;
    --package) wanted=("${packing[@]}") ;;
    --image) wanted=("${image[@]}") ;;
    --test) wanted=("${test[@]}") ;;
    *) wanted=("$@") ;;
esac

fail() {
    printf '%s\n' "$@" >&2
    exit 1
}

check_swift() {
    local version advice="Install Swift $min_swift or later from https://www.swift.org/install/linux."
    command -v swift >/dev/null || fail "There is no swift on the PATH. $advice"
    version="$(swift --version 2>&1 | sed -nE 's/.*Swift version ([0-9.]+).*/\1/p')" || true
    [ -n "$version" ] || fail "\`swift --version\` names no version. $advice"
    printf '%s\n' $min_swift "$version" | sort --check=quiet --version-sort || fail "Swift $version is too old. $advice"
}

check_curl() {
    local version
    version="$(curl-config --version 2>/dev/null)" || return 0
    printf '%s\n' $min_curl "${version#libcurl }" | sort --check=quiet --version-sort ||
        fail "$version is too old. Install libcurl $min_curl or later."
}

has_header() {
    "$(command -v clang || echo cc)" -x c++ -fsyntax-only - 2>/dev/null <<<"#if !__has_include(<$1>)"$'\n#error\n#endif'
}

# What a package provides can also come from elsewhere, for example Python from pyenv.
is_present() {
    [ "$(dpkg-query -W -f '${db:Status-Status}' "$1" 2>/dev/null)" != installed ] || return 0
    case "$1" in
        git | python3 | openssl | curl | shellcheck) command -v "$1" >/dev/null ;;
        lua-check) command -v luacheck >/dev/null ;;
        python3-venv) python3 -c 'import ensurepip' 2>/dev/null ;;
        ca-certificates) [ -d /etc/ssl/certs ] ;;
        $charts) [ -e /usr/share/javascript/dygraphs/dygraph.min.js ] ;;
        tzdata) [ -e /usr/share/zoneinfo/Europe ] ;;
        *) [ -n "${libraries[$1]:-}" ] && has_header "${libraries[$1]}" ;;
    esac
}

as_root() { if [ "$(id -u)" -eq 0 ]; then "$@"; else sudo "$@"; fi; }

install() {
    as_root apt-get update -qq || return
    # Debian's PostgreSQL would make a database and start it. With this file it does not.
    if [[ " $* " == *" postgresql "* ]]; then
        as_root mkdir -p /etc/postgresql-common
        echo "create_main_cluster = false" | as_root tee /etc/postgresql-common/createcluster.conf >/dev/null
    fi
    as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$@" >/dev/null
}

install_missing() {
    local package missing=() required=()
    for package in $(printf '%s\n' "$@" | sort); do
        is_present "$package" && continue
        missing+=("$package")
        [ "$package" = "$optional" ] || required+=("$package")
    done
    [ ${#missing[@]} -gt 0 ] || return 0

    # Nobody should have to type a password only for the optional package.
    if command -v apt-get >/dev/null && { [ "$(id -u)" -eq 0 ] || { [ ${#required[@]} -gt 0 ] && command -v sudo >/dev/null; }; }; then
        echo "Installing these packages with apt: ${missing[*]}"
        install "${missing[@]}" && return
    fi
    [ ${#required[@]} -gt 0 ] || { echo "The console will have no charts, because $charts is not installed." && return; }
    command -v apt-get >/dev/null ||
        fail "Some libraries or programs are missing. Install your system's equivalents of these Debian packages:" "    ${required[*]}"
    fail "Some packages are missing, and could not be installed. Run this as root, and then try again:" \
        "    apt-get update && apt-get install ${missing[*]}"
}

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

check_swift
if [ "${1:-}" = --clickhouse ]; then
    mapfile -t needed < <(apt-get install --simulate --no-install-recommends clickhouse-server | awk '/^Inst/ { print $2 }')
    unpack clickhouse-server clickhouse-server .build-clickhouse "${needed[@]}"
    exit
fi
install_missing "${wanted[@]}"
check_curl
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
