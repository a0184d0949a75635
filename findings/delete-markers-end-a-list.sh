#!/bin/sh
# SeaweedFS 4.18. Guess: a list that is not truncated has all objects. In a bucket with versions, a few pages of deleted
# keys end the list. It is empty and not truncated, although a later object exists.
# Hurts: archives that name objects by time and delete the oldest. Their newest objects are no longer listed.
. "$(dirname "$0")/lib.sh"
conda_packages seaweedfs=4.18
port=$(free_port)
set --
for name in master.port master.port.grpc volume.port volume.port.grpc filer.port filer.port.grpc s3.port.grpc; do
    set -- "$@" "-$name=$(free_port)"
done
start_s3 "$port" AWS_ACCESS_KEY_ID=findings AWS_SECRET_ACCESS_KEY=findings weed server -dir=data -ip=127.0.0.1 \
    -master.telemetry=false -master.volumeSizeLimitMB=64 -volume.max=100 -volume.preStopSeconds=0 \
    -filer.localSocket=filer.sock -s3 -s3.port="$port" -s3.port.iceberg=0 -s3.localSocket=s3.sock "$@"
list() { s3 GET "?delimiter=%2F&list-type=2&max-keys=$1&prefix=logs%2Fday"; }

s3 PUT '?versioning=' --data '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>'
for day in $(seq 10 40); do s3 PUT "/logs/day$day" --data content; done
for day in $(seq 10 39); do s3 DELETE "/logs/day$day"; done
expect "keys on a page of 1000" logs/day40 "$(list 1000 | element Key)"
expect "keys on a page of 10" "" "$(list 10 | element Key)"
expect "that page is truncated" false "$(list 10 | element IsTruncated)"
