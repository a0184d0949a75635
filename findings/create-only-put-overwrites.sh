#!/bin/sh
# rclone 1.73.3. Guess: a put with `If-None-Match: *` fails if the object exists, or if the server has no such condition.
# `rclone serve s3` reports success and replaces the object.
# Hurts: programs that use such a put as a lock. Every contender gets it.
. "$(dirname "$0")/lib.sh"
conda_packages rclone=1.73.3
port=$(free_port)
start_s3 "$port" rclone serve s3 data --addr "127.0.0.1:$port" --auth-key findings,findings

s3 PUT /lock -H 'If-None-Match: *' --data first
expect "status of the second put" 200 "$(s3 PUT /lock -H 'If-None-Match: *' --data second --write-out '%{http_code}')"
expect "content of the object" second "$(s3 GET /lock)"
