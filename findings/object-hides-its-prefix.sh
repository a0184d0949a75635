#!/bin/sh
# MinIO 2025-01-20. Guess: the keys `backups` and `backups/one` are independent. Both puts succeed, but the list of
# `backups/` is then empty. The hidden object can still be read.
# Hurts: backup tools that find their objects by a list. One upload without the final slash hides them all.
. "$(dirname "$0")/lib.sh"
conda_packages minio-server=2025.01.20.14.49.07
port=$(free_port)
start_s3 "$port" MINIO_ROOT_USER=findings MINIO_ROOT_PASSWORD=findings MINIO_BROWSER=off MINIO_UPDATE=off \
    minio server data --address "127.0.0.1:$port"
listed() { s3 GET '?list-type=2&prefix=backups%2F' >"$work/list" && echo "[$(element Key <"$work/list")]"; }

s3 PUT /backups/one --data content
expect "listed at first" "[backups/one]" "$(listed)"
s3 PUT /backups --data other
expect "listed after a put of backups" "[]" "$(listed)"
expect "content of backups/one" content "$(s3 GET /backups/one)"
