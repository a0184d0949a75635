#!/usr/bin/env bash
# Publishes dist/ on GitHub: the files as a release, and the images and the chart in its registry (RELEASING.md).
#
# It needs GITHUB_REPOSITORY (OWNER/NAME), GITHUB_ACTOR and GH_TOKEN, as a workflow has them.
set -euo pipefail
cd "$(dirname "$0")/.."

fail() {
    echo "nothing was published: $*" >&2
    exit 1
}

scripts/install-deps.sh gh gnupg skopeo
helm="$(scripts/helm.sh 4)"

# ---- what must hold before the first push, because a push replaces what the registry has ----
gpg --verify dist/SHA256SUMS.asc dist/SHA256SUMS || fail "the checksums have no valid signature"
(cd dist && sha256sum --check --quiet SHA256SUMS) || fail "a file has changed since it was signed"
unlisted="$(ls dist | grep -vxF -e SHA256SUMS -e SHA256SUMS.asc -f <(awk '{ print $2 }' dist/SHA256SUMS) | paste -sd ' ')" || true
[ -z "$unlisted" ] || fail "the checksums do not list $unlisted"

chart="$(ls dist/moonraft-*.tgz)"
version="$(basename "${chart#dist/moonraft-}" .tgz)"
built="$(skopeo inspect --format '{{ index .Labels "org.opencontainers.image.revision" }}' "oci-archive:$(ls dist/moonraft-[0-9]*.oci.tar)")"
[ "$(git rev-parse --quiet --verify "refs/tags/$version^{commit}")" = "$built" ] || fail "the tag $version does not name $built, which was built"
registry="$(scripts/image-repository.sh)"
[ "$registry" = "ghcr.io/${GITHUB_REPOSITORY,,}" ] || fail "the .package line of README.md does not name $GITHUB_REPOSITORY"
grep -qxF "  repository: $registry" <(tar --extract --to-stdout --file "$chart" moonraft/values.yaml) ||
    fail "the chart does not name $registry; run make release again"
releases="$(gh api --paginate "repos/$GITHUB_REPOSITORY/releases" --jq '.[].tag_name')" || fail "GitHub did not list the releases"
! grep -qxF "$version" <<<"$releases" || fail "the release $version exists"

# ---- the pushes ----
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
    sed -E "s|\]\(([^):]+)\)|](https://github.com/$GITHUB_REPOSITORY/blob/$version/\1)|g" |
    gh release create "$version" --repo "$GITHUB_REPOSITORY" --verify-tag --title "Moonraft $version" --notes-file - dist/*
