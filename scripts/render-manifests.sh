#!/usr/bin/env bash
# Writes the generated files of the Helm chart and of deploy/kubernetes. Needs Helm.
#
#   scripts/render-manifests.sh [DIRECTORY]     writes below DIRECTORY instead of deploy/
set -euo pipefail
deploy="$(cd "$(dirname "$0")/../deploy" && pwd)"
target="${1:-$deploy}"
mkdir -p "$target/helm/moonraft/files" "$target/kubernetes"

# A chart can read only its own files.
for rules in alerts.yml recording.yml; do
    {
        echo "# Copied from deploy/prometheus by scripts/render-manifests.sh. Do not edit."
        cat "$deploy/prometheus/$rules"
    } >"$target/helm/moonraft/files/$rules"
done

# Helm's versions differ in their empty lines.
{
    echo "# Rendered from deploy/helm/moonraft by scripts/render-manifests.sh. See docs/operating/kubernetes.md."
    helm template moonraft "$deploy/helm/moonraft" --namespace moonraft | sed '/^# Source: /d; /^$/d'
} >"$target/kubernetes/moonraft.yaml"
