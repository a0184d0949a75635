#!/usr/bin/env bash
# Swift 6.3.1: ThreadSanitizer reports a data race between threads that each make an empty array of their own.
# Guess: threads that share no variable get no report.
# Seen: `ContiguousArray(unsafeUninitializedCapacity: 0)` stores its count in the storage that all empty arrays share.
#   WARNING: ThreadSanitizer: data race
#   Location is global '_swiftEmptyArrayStorage' of size 32
# With a capacity of 1 there is no report. A suppression of that global removes it.
. "$(dirname "$0")/lib.sh"

[[ "$(swiftc --version 2>&1)" == *"Swift version 6.3.1"* ]] || { echo "needs Swift 6.3.1"; exit 1; }
cd "$work"

cat >main.swift <<'SWIFT'
import Glibc

let capacity = Int(CommandLine.arguments[1])!
func makeArrays(_: UnsafeMutableRawPointer?) -> UnsafeMutableRawPointer? {
    for _ in 0..<200_000 {
        let own = ContiguousArray<Int>(unsafeUninitializedCapacity: capacity) { _, count in count = 0 }
        precondition(own.isEmpty)
    }
    return nil
}
var thread = pthread_t()
pthread_create(&thread, nil, { makeArrays($0) }, nil)
_ = makeArrays(nil)
pthread_join(thread, nil)
SWIFT
swiftc -sanitize=thread main.swift -o arrays

./arrays 1
TSAN_OPTIONS=exitcode=0 ./arrays 0 2>report
grep "Location is global '_swiftEmptyArrayStorage'" report
echo 'race:^_swiftEmptyArrayStorage$' >suppressions
TSAN_OPTIONS="suppressions=$work/suppressions" ./arrays 0
echo "as described"
