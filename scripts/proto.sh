#!/usr/bin/env bash
# Generates Swift code with protoc and the plugin of the swift-protobuf version in Package.swift: Wire and AdminWire in
# Sources/Common from proto/, and Formats from proto/formats/. The result is committed, so that a build needs neither tool.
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

admin=(proto/{console,diagnosis,holdings,inspection,settings,signon}.proto)
wire=()
for file in proto/*.proto; do [[ " ${admin[*]} " == *" $file "* ]] || wire+=("$file"); done

# The other modules use messages of Wire, so the generator must know their module.
mappings=.build-tools/modules.txt
mkdir -p .build-tools Sources/Common/Formats
{
    echo 'mapping { module_name: "MoonraftWire"'
    for file in "${wire[@]}"; do echo "proto_file_path: \"${file#proto/}\""; done
    echo '}'
} >"$mappings"

generate Sources/Common/Wire "${wire[@]}"
generate Sources/Common/AdminWire --swift_opt=ProtoPathModuleMappings="$mappings" "${admin[@]}"
generate Sources/Common/Formats --swift_opt=ProtoPathModuleMappings="$mappings" proto/formats/*.proto
git --no-pager diff --stat -- Sources/Common
