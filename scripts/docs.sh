#!/usr/bin/env bash
# Brings the generated parts of the documents up to date, then checks what the documents say.
set -euo pipefail
cd "$(dirname "$0")/.."

scripts/install-deps.sh
python3 scripts/metric_names.py
scripts/build-debug.sh --build-tests
UPDATE_REFERENCE=1 scripts/test-unit.sh 'committed.*(IsTheGeneratedOne|AreTheGeneratedOnes)'
programs="${SWIFT_BUILD_SCRATCH_PATH:-.build-debug}/debug"
python3 scripts/command_signatures.py "$programs/moonctl"
scripts/reference_pages.py --programs "$programs/moonraft" "$programs/moonctl"
exec python3 scripts/check-docs.py
