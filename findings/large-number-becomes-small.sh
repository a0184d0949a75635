#!/bin/sh
# ClickHouse 18.16.1. Guess: a JSON row whose number is too large for its column is rejected. The insert succeeds, and
# the number wraps around.
# Hurts: tables of logs with revisions, sizes or times in a column that was once large enough.
. "$(dirname "$0")/lib.sh"
version=18.16.1+ds-7.3+b2
libraries=$(apt-get install --simulate --no-install-recommends clickhouse-server=$version | awk '/^Inst lib/ { print $2 }')
debian_packages clickhouse-server=$version clickhouse-common=$version $libraries
port=$(free_port)
cd "$work"
cat >config.xml <<END
<yandex>
  <listen_host>127.0.0.1</listen_host> <http_port>$port</http_port> <path>./</path> <timezone>UTC</timezone>
  <mark_cache_size>1000000</mark_cache_size> <profiles><default/></profiles> <quotas><default/></quotas>
  <logger><console>1</console></logger>
  <users><default>
    <password/> <networks><ip>127.0.0.1</ip></networks> <profile>default</profile> <quota>default</quota>
  </default></users>
</yandex>
END
LD_LIBRARY_PATH=$(find "$work/debian" -name '*.so*' -printf '%h\n' | sort -u | paste -sd :) \
    debian/usr/sbin/clickhouse-server --config-file=config.xml >server.log 2>&1 &
pids="$! $pids"
query() { curl --silent --fail --noproxy '*' --data-binary "$1" "http://127.0.0.1:$port/"; }
for _ in $(seq 100); do query 'SELECT 1' >/dev/null && break; sleep 0.3; done

query 'CREATE TABLE log (revision UInt32) ENGINE = MergeTree ORDER BY revision'
expect "exit status of the insert of 4294967297" 0 "$(status query 'INSERT INTO log FORMAT JSONEachRow {"revision":4294967297}')"
expect "stored" 1 "$(query 'SELECT revision FROM log')"
