#!/usr/bin/env bash
# Runs the tests of the modules that start threads, and a torture run, under ThreadSanitizer. Any report fails.
#
#   test-threads.sh [SECONDS]   the length of the torture run
set -euo pipefail
cd "$(dirname "$0")/.."

reports="$PWD/.build-tsan/reports"
SWIFT_BUILD_SCRATCH_PATH=.build-tsan scripts/build-debug.sh --build-tests --sanitize=thread
rm -rf "$reports"
mkdir "$reports"

# Members are killed at random, so their exit codes say nothing. Each process writes its reports to a file.
export TSAN_OPTIONS="log_path=$reports/report suppressions=$PWD/Tests/Long/threads/tsan-suppressions.txt"
clang -shared -fPIC -O1 -o .build-tsan/tsan_mutex.so Tests/Long/threads/tsan_mutex.c
export LD_PRELOAD="$PWD/.build-tsan/tsan_mutex.so"
status=0
# This build is too slow for the skipped tests. The first waits five seconds for a response behind 5,000 requests. In the
# second, a hook counts 5,000 keys within its time budget.
swift test --skip-build --traits Metrics,OpenSSL,Tracing --sanitize=thread --scratch-path .build-tsan --no-parallel \
    --skip aStreamTakesMoreRenewalsThanItHandlesAtOnce --skip BundledPluginTests/bundledPlugins \
    --filter '^(Core_(Node|Peering|Snapshots)|EtcdAPI_.*|Lua_.*|Modules_.*|Programs_moonraft|Server_ModuleKit|Support_(TLS|Threads))Tests\.' || status=1
MOONRAFT_BIN="$PWD/.build-tsan/debug/moonraft" scripts/torture.sh torture --seconds "${1:-120}" || status=1

if compgen -G "$reports/report.*" >/dev/null; then
    cat "$reports"/report.* | swift demangle --simplified
    status=1
fi
exit $status
