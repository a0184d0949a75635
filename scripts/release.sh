#!/usr/bin/env bash
# Makes everything that a release publishes, in dist/ (RELEASING.md).
#
#   release.sh KEY              signs the checksums with this key of GnuPG
#   release.sh --rehearse KEY   does the same for a commit that is no release: it only reports what would stop one
#
# Set MOONRAFT_NO_BUILD=1 to pack the last build.
set -euo pipefail
cd "$(dirname "$0")/.."

is_rehearsal=""
if [ "${1:-}" = --rehearse ]; then is_rehearsal=yes && shift; fi
key="${1:?name the key that signs: make release KEY=FINGERPRINT}"
version="$(sed -n 's/^#define MOONRAFT_VERSION "\(.*\)"$/\1/p' Sources/System/CSupport/include/csupport.h)"

# ---- what must hold before the long build ----
problems=()
[ -z "$(git status --porcelain)" ] || problems+=("the tree has changes that are not committed")
newest="$(sed -n '/^## /{s///p;q}' CHANGELOG.md)"
[ "$newest" = "$version" ] || problems+=("the program is $version, but the newest section of CHANGELOG.md is \"$newest\"")
! grep -qi '^## Unreleased' UPGRADING.md || problems+=("UPGRADING.md still has the section Unreleased")
grep -qF ".upToNextMinor(from: \"$version\")" README.md || problems+=("the .package line of README.md does not name $version")
for field in version appVersion; do
    grep -qx "$field: $version" deploy/helm/moonraft/Chart.yaml || problems+=("the $field of the chart is not $version")
done
if tagged="$(git rev-parse --quiet --verify "refs/tags/$version^{commit}")" && [ "$tagged" != "$(git rev-parse HEAD)" ]; then
    problems+=("the tag $version names another commit")
fi
if [ "${GITHUB_REF_TYPE:-}" = tag ] && [ "$GITHUB_REF_NAME" != "$version" ]; then
    problems+=("the tag is $GITHUB_REF_NAME, but the program is $version")
fi
if [ ${#problems[@]} -gt 0 ]; then
    printf 'not a release: %s\n' "${problems[@]}" >&2
    [ -n "$is_rehearsal" ] || exit 1
fi

scripts/install-deps.sh
scripts/install-deps.sh gnupg lintian python3-venv
# Whoever signs is the maintainer of the package.
MOONRAFT_MAINTAINER="$(gpg --list-secret-keys --with-colons -- "$key" | awk -F: '$1 == "uid" && !seen++ { print $10 }')"
export MOONRAFT_MAINTAINER
helm="$(scripts/helm.sh 4)"
python="$(scripts/venv.sh release)"

# ---- the files ----
[ -n "${MOONRAFT_NO_BUILD:-}" ] || scripts/build.sh
rm -rf dist
scripts/package.sh --no-build
scripts/image.sh --no-build
"$helm" package deploy/helm/moonraft --destination dist
lintian --fail-on error dist/moonraft_*.deb
"$python" scripts/sbom.py "$version" bin/moonraft bin/moonctl >"dist/moonraft-$version.cdx.json"

(cd dist && rm SHA256SUMS && sha256sum -- * >SHA256SUMS)
gpg --armor --detach-sign --local-user "$key" dist/SHA256SUMS
gpg --verify dist/SHA256SUMS.asc dist/SHA256SUMS
ls -l dist
