#!/usr/bin/env bash
# Builds the release and packs it into dist/: a Debian package, a .tar.gz for any directory, and the symbols of both.
#
#   package.sh              builds first
#   package.sh --no-build   packs the last optimised build
#
#   MOONRAFT_MAINTAINER     `NAME <ADDRESS>` for the package
#
# The package is made with debhelper, which knows how Debian starts, upgrades and removes services. It packs finished
# programs, because Debian has no Swift to build them.
set -euo pipefail
cd "$(dirname "$0")/.."

scripts/install-deps.sh --package
if [ "${1:-}" != --no-build ]; then scripts/build.sh; fi

version="$(.build-release/release/moonraft version | sed -n '1s/^moonraft \([^,]*\),.*/\1/p')"
architecture="$(dpkg --print-architecture)"
# The same programs give the same files. RELEASING.md says how two builds of the programs differ.
SOURCE_DATE_EPOCH="$(git log -1 --format=%ct)"
export SOURCE_DATE_EPOCH

# ---- the directory that debhelper packs ----
work=.build-package
source="$work/source"
rm -rf "$source"
mkdir -p "$source/config" "$source/scripts"
cp -r deploy/debian "$source/debian"
maintainer="${MOONRAFT_MAINTAINER:-$(sed -n 's/^Maintainer: //p' deploy/debian/control)}"
MAINTAINER="$maintainer" awk '/^Maintainer: / { $0 = "Maintainer: " ENVIRON["MAINTAINER"] } 1' deploy/debian/control >"$source/debian/control"
cp deploy/systemd/moonraft.service "$source/debian/"
for unit in moonraft-{backup,drill}.{service,timer}; do
    cp "deploy/systemd/$unit" "$source/debian/moonraft.$unit"
done
documents=(README.md ARCHITECTURE.md CHANGELOG.md CONTRIBUTING.md SECURITY.md UPGRADING.md RELEASING.md docs deploy proto)
printf '%s\n' "${documents[@]}" >"$source/debian/moonraft.docs"
cp -r "${documents[@]}" deploy/moonraft.toml deploy/systemd/moonraft-backup "$source/"
cp Sources/Modules/*/Messages/*.proto "$source/proto/"
rm -r "$source"/deploy/{debian,program.c}
cp config/*.toml "$source/config/"
cp scripts/cluster.sh "$source/scripts/"
mkdir "$source/bin"
scripts/link-program.sh "$source/bin/moonraft"
ln -s moonraft "$source/bin/moonctl"
scripts/install.sh "$source/bin" "$source/usr"
rm -r "${source:?}/bin"

# ---- man pages and completions, by swift-argument-parser ----
generator=(--package-path .build-release/checkouts/swift-argument-parser --scratch-path "$work/generator")
mkdir -p "$source"/manual/{man,bash,zsh,fish}
for program in moonraft moonctl; do
    swift run "${generator[@]}" generate-manual ".build-release/release/$program" --output-directory "$source/manual/man" \
        --date "$(date -u -d "@$SOURCE_DATE_EPOCH" +%F)"
    # mdoc warns about an empty line.
    sed -i 's/^$/.Pp/' "$source/manual/man/$program.1"
    # With `-o default`, bash offers file names where the program has no suggestion.
    ".build-release/release/$program" --generate-completion-script bash | sed '1{/^#!/d}; s/^complete /&-o default /' >"$source/manual/bash/$program"
    ".build-release/release/$program" --generate-completion-script zsh >"$source/manual/zsh/_$program"
    ".build-release/release/$program" --generate-completion-script fish >"$source/manual/fish/$program.fish"
done

cat > "$source/debian/changelog" <<END
moonraft ($version) stable; urgency=medium

  * Changes are in CHANGELOG.md, and what to do about them in UPGRADING.md.

 -- $maintainer  $(date -u -R -d "@$SOURCE_DATE_EPOCH")
END

(cd "$source" && dpkg-buildpackage --build=binary --no-sign --no-check-builddeps) >"$work/debhelper.log" 2>&1 || {
    cat "$work/debhelper.log"
    exit 1
}

# ---- dist/ ----
mkdir -p dist
# The images are the work of scripts/image.sh.
find dist -mindepth 1 ! -name '*.oci.tar' -delete
mv "$work/moonraft_${version}_$architecture.deb" "$work/moonraft-dbgsym_${version}_$architecture.deb" dist/
rm -f "$work"/moonraft_*.{buildinfo,changes}

# What the package installs, in one directory that works anywhere: a relative path in config/ finds plugins/.
name="moonraft-$version-linux-$architecture"
installed="$source/debian/moonraft"
rm -rf "${work:?}/$name"
mkdir "$work/$name"
cp -r "$installed/usr/bin" "$installed/usr/share/moonraft/plugins" "$source/config" "$work/$name/"
cp -r "$source/manual" "$source/scripts" "$work/$name/"
cp -r "${documents[@]/#/$source/}" LICENSE deploy/debian/copyright "$work/$name/"
symbols="$source/debian/.debhelper/moonraft/dbgsym-root/usr/lib/debug"

archive() { # FILE FOLDER NAME...
    tar --create --gzip --file "$1" --directory "$2" --sort=name --owner=0 --group=0 --numeric-owner \
        --mtime="@$SOURCE_DATE_EPOCH" "${@:3}"
}
archive "dist/$name.tar.gz" "$work" "$name"
archive "dist/$name-symbols.tar.gz" "$symbols" .build-id
(cd dist && sha256sum -- *.deb *.tar.gz >SHA256SUMS)
rm -rf "${work:?}/$name"
ls -l dist
