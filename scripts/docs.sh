#!/usr/bin/env bash
# Brings the generated parts of the documents up to date, then checks what the documents say.
set -euo pipefail
cd "$(dirname "$0")/.."

scripts/install-deps.sh
scripts/build-debug.sh --build-tests
UPDATE_REFERENCE=1 scripts/test-unit.sh 'committed.*(IsTheGeneratedOne|AreTheGeneratedOnes)'
# Only the server knows the settings of all modules.
scripts/write-settings.sh "${SWIFT_BUILD_SCRATCH_PATH:-.build-debug}/debug/moonraft"
python3 scripts/command_signatures.py "${SWIFT_BUILD_SCRATCH_PATH:-.build-debug}/debug/moonctl"
python3 scripts/log_messages.py
exec python3 scripts/check-docs.py
