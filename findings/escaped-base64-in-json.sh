#!/bin/sh
# swift-protobuf 1.39.0 and Python's protobuf 5.29.3. Guess: a JSON string means the same with and without escapes, so both
# libraries read the bytes "YQ\u003d\u003d", which is how Gson writes "YQ==". SwiftProtobuf throws malformedString.
# Hurts: Swift services that take protobuf's JSON from Java clients. Only values whose Base64 has padding fail.
# Needs Swift 6, and takes a few minutes to build the library.
. "$(dirname "$0")/lib.sh"
python_packages protobuf==5.29.3

mkdir -p "$work/reader/Sources/reader"
cat >"$work/reader/Package.swift" <<'END'
// swift-tools-version: 6.2
import PackageDescription

let package = Package(
    name: "reader",
    dependencies: [.package(url: "https://github.com/apple/swift-protobuf", exact: "1.39.0", traits: [])],
    targets: [
        .executableTarget(name: "reader", dependencies: [.product(name: "SwiftProtobuf", package: "swift-protobuf")])
    ])
END
cat >"$work/reader/Sources/reader/main.swift" <<'END'
import SwiftProtobuf

do {
    print(String(decoding: try Google_Protobuf_BytesValue(jsonString: CommandLine.arguments[1]).value, as: UTF8.self))
} catch {
    print(error)
}
END
swift build --quiet --package-path "$work/reader"

in_python() {
    python -c 'import sys
from google.protobuf import json_format, wrappers_pb2
print(json_format.Parse(sys.argv[1], wrappers_pb2.BytesValue()).value.decode())' "$1"
}
plain='"YQ=="' escaped='"YQ\u003d\u003d"'
expect "Python, with escapes" a "$(in_python "$escaped")"
expect "Swift, without escapes" a "$("$work/reader/.build/debug/reader" "$plain")"
expect "Swift, with escapes" malformedString "$("$work/reader/.build/debug/reader" "$escaped")"
