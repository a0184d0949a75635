#!/usr/bin/env bash
# Makes everything that a release publishes, in dist/ (RELEASING.md).
#
#   release.sh KEY                signs the checksums with this key of GnuPG
#   release.sh --rehearse [KEY]   does the same for a commit that is no release: it only reports what would stop one.
#                                 Without KEY, it signs with a temporary key
#
# With MOONRAFT_NO_BUILD=1, a rehearsal packs the last optimised build (build.sh).
set -euo pipefail
cd "$(dirname "$0")/.."

is_rehearsal=""
if [ "${1:-}" = --rehearse ]; then is_rehearsal=yes && shift; fi
key="${1:-}"
[ -n "$key$is_rehearsal" ] || { echo "name the key that signs: make release KEY=FINGERPRINT" >&2; exit 1; }
version="$(sed -n 's/^#define MOONRAFT_VERSION "\(.*\)"$/\1/p' Sources/System/CSupport/include/csupport.h)"

# ---- what must hold before the long build ----
problems=()
[ -z "$(git status --porcelain)" ] || problems+=("the tree has changes that are not committed")
ignored="$(git ls-files --others --ignored --exclude-standard --directory -- config deploy docs plugins | paste -sd ' ')"
[ -z "$ignored" ] || problems+=("the packages would contain files that git ignores: $ignored")
[ -z "${MOONRAFT_NO_BUILD:-}" ] || problems+=("with MOONRAFT_NO_BUILD, the programs may be those of another commit")
newest="$(sed -n '/^## /{s///p;q}' CHANGELOG.md)"
[ "$newest" = "$version" ] || problems+=("the program is $version, but the newest section of CHANGELOG.md is \"$newest\"")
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
# The workflow of a tag starts from a fresh clone, which has no record. The release was checked before its tag was pushed.
if [ "${GITHUB_REF_TYPE:-}" != tag ]; then
    remaining="$(scripts/long-tests.py --remaining)"
    [ -z "$remaining" ] || problems+=("these long tests have not passed: $remaining. Run make test-candidate")
fi
if [ ${#problems[@]} -gt 0 ]; then
    printf 'not a release: %s\n' "${problems[@]}" >&2
    [ -n "$is_rehearsal" ] || exit 1
fi

scripts/install-deps.sh
scripts/install-deps.sh gnupg lintian python3-venv
if [ -z "$key" ]; then
    key=rehearsal@example.org
    GNUPGHOME="$(mktemp --directory)"
    export GNUPGHOME
    trap 'gpgconf --kill all; rm -rf "$GNUPGHOME"' EXIT
    gpg --batch --quiet --passphrase "" --quick-generate-key "Moonraft Rehearsal <$key>" ed25519
fi
keys="$(gpg --list-secret-keys --with-colons -- "$key")"
if [ "$(grep -c '^sec:' <<<"$keys")" -ne 1 ]; then
    echo "$key names several keys; use the fingerprint" >&2
    exit 1
fi
# An expired or locked key fails now, and not after the build.
gpg --detach-sign --local-user "$key" <CHANGELOG.md >/dev/null
# Whoever signs is the maintainer of the package.
MOONRAFT_MAINTAINER="$(awk -F: '$1 == "uid" && !seen++ { print $10 }' <<<"$keys")"
export MOONRAFT_MAINTAINER
helm="$(scripts/helm.sh 4)"
python="$(scripts/venv.sh release)"

# ---- the files ----
[ -n "${MOONRAFT_NO_BUILD:-}" ] || scripts/build.sh
rm -rf dist
scripts/package.sh --no-build
scripts/image.sh --no-build
chart=.build-package/chart
rm -rf "$chart"
cp -r deploy/helm/moonraft "$chart"
sed -i "s|^  repository: moonraft$|  repository: $(scripts/image-repository.sh)|" "$chart/values.yaml"
"$helm" package "$chart" --destination dist
lintian --fail-on error dist/moonraft_*.deb
"$python" scripts/sbom.py "$version" .build-release/release/{moonraft,moonctl} >"dist/moonraft-$version.cdx.json"
gpg --armor --export -- "$key" >dist/signing-key.asc

(cd dist && rm SHA256SUMS && sha256sum -- * >SHA256SUMS)
gpg --armor --detach-sign --local-user "$key" dist/SHA256SUMS
gpg --verify dist/SHA256SUMS.asc dist/SHA256SUMS
# scripts/publish.sh rejects a file that the checksums do not list.
[ -z "$is_rehearsal" ] || touch dist/REHEARSAL
ls -l dist
