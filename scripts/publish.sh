#!/usr/bin/env bash
# Publishes dist/ on GitHub: the files as a release, and the images and the chart in its registry (RELEASING.md).
#
# It needs GITHUB_REPOSITORY (OWNER/NAME), GITHUB_ACTOR and GH_TOKEN, as a workflow has them.
set -euo pipefail
cd "$(dirname "$0")/.."

scripts/install-deps.sh gh skopeo
(cd dist && sha256sum --check --quiet SHA256SUMS)
chart="$(ls dist/moonraft-*.tgz)"
version="$(basename "${chart#dist/moonraft-}" .tgz)"
registry="ghcr.io/${GITHUB_REPOSITORY,,}"
helm="$(scripts/helm.sh 4)"

skopeo login --username "$GITHUB_ACTOR" --password-stdin ghcr.io <<<"$GH_TOKEN"
for archive in dist/*.oci.tar; do
    # An archive names its image localhost/moonraft:TAG or localhost/moonraft/etcd:TAG.
    name="$(tar --extract --to-stdout --file "$archive" index.json | grep -o 'localhost/moonraft[^"]*')"
    skopeo copy "oci-archive:$archive" "docker://$registry${name#localhost/moonraft}"
done

"$helm" registry login --username "$GITHUB_ACTOR" --password-stdin ghcr.io <<<"$GH_TOKEN"
"$helm" push "$chart" "oci://$registry/charts"

# Last, so that a release is announced only when everything else is there.
awk '/^## /{ sections++; next } sections == 1' CHANGELOG.md |
    gh release create "$version" --repo "$GITHUB_REPOSITORY" --verify-tag --title "Moonraft $version" --notes-file - dist/*
