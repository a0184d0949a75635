#!/usr/bin/env bash
# Checks what Helm 3 and Helm 4 render from the chart. This needs no Kubernetes. A Helm that cannot be had is left out.
set -euo pipefail
cd "$(dirname "$0")/.."

python="$(scripts/venv.sh)"
for major in 3 4; do
    if helm="$(scripts/helm.sh $major)"; then
        PATH="$(dirname "$helm"):$PATH" PYTHONDONTWRITEBYTECODE=1 "$python" -m pytest --quiet -n 2 Tests/Long/kubernetes/test_chart_templates.py
    else
        echo "the chart was NOT checked with Helm $major: put it on the PATH, or install micromamba"
    fi
done
