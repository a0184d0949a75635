#!/usr/bin/env bash
# Generates Swift code with protoc and the plugin of the swift-protobuf version in Package.swift: Wire and AdminWire in
# Sources/Support from proto/, Formats from proto/formats/, and the code of a module from the .proto files in its directory and
# in its Messages. The result is committed, so that a build needs neither tool.
set -euo pipefail
cd "$(dirname "$0")/.."

# The second package has the well-known types.
scripts/install-deps.sh protobuf-compiler libprotobuf-dev
if [ -z "${PROTOC_GEN_SWIFT:-}" ]; then
    swift build --scratch-path .build-tools -debug-info-format none --product protoc-gen-swift
    PROTOC_GEN_SWIFT="$PWD/.build-tools/debug/protoc-gen-swift"
fi

# $1: the directory of the module; the rest: options and files.
generate() {
    local module="$1"
    shift
    rm -f "$module"/*.pb.swift
    protoc --proto_path=proto --plugin=protoc-gen-swift="$PROTOC_GEN_SWIFT" --swift_out="$module" \
        --swift_opt=Visibility=Package --swift_opt=FileNaming=DropPath "$@"
}

admin=(proto/{diagnosis,dry_run,holdings,key_history,statistics}.proto)
wire=()
for file in proto/*.proto; do [[ " ${admin[*]} " == *" $file "* ]] || wire+=("$file"); done

# $1: the name of a target; the rest: its files.
mapping() {
    echo "mapping { module_name: \"$1\""
    for file in "${@:2}"; do echo "proto_file_path: \"${file#proto/}\""; done
    echo '}'
}

# Messages use those of other targets, so the generator must know where they are.
mappings=.build-tools/modules.txt
mkdir -p .build-tools
{ mapping MoonraftWire "${wire[@]}" && mapping MoonraftAdminWire "${admin[@]}"; } >"$mappings"

generate Sources/Support/Wire "${wire[@]}"
generate Sources/Support/AdminWire --swift_opt=ProtoPathModuleMappings="$mappings" "${admin[@]}"
generate Sources/Support/Formats --swift_opt=ProtoPathModuleMappings="$mappings" proto/formats/*.proto
shopt -s nullglob
for module in Sources/Modules/*; do
    options=(--swift_opt=ProtoPathModuleMappings="$mappings")
    shared=("$module"/Messages/*.proto)
    if [ ${#shared[@]} -gt 0 ]; then
        options+=(--proto_path="$module/Messages")
        generate "$module/Messages" "${options[@]}" "${shared[@]}"
        mapping "Moonraft${module##*/}Messages" "${shared[@]##*/}" >>"$mappings"
    fi
    files=("$module"/*.proto)
    [ ${#files[@]} -eq 0 ] || generate "$module" "${options[@]}" --proto_path="$module" "${files[@]}"
done
git --no-pager diff --stat -- '*.pb.swift'
