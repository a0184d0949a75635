#!/bin/sh
# rclone 1.73.3. Guess: a response with the status 200 holds the whole object. `rclone serve s3` sends a range with 200
# instead of 206. Only `Content-Range` shows that it is a part.
# Hurts: clients that download in parts and trust the status. They take the first part for the object.
. "$(dirname "$0")/lib.sh"
conda_packages rclone=1.73.3
port=$(free_port)
start_s3 "$port" rclone serve s3 data --addr "127.0.0.1:$port" --auth-key findings,findings

s3 PUT /object --data 0123456789
expect "body and status for the first four bytes" "0123 200" "$(s3 GET /object --range 0-3 --write-out ' %{http_code}')"
