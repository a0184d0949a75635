#!/usr/bin/env bash
# Swift 6.3.1 (the installed toolchain): `withLock` changes a closure in a `Mutex`, even if its body only reads it.
# Guess: `mutex.withLock { $0 }` returns the stored closure and leaves it as it is.
# Seen: each access stores it again inside two more thunks, so each call needs more stack than the one before: 32 bytes with
# -O on x86-64. A closure in a tuple grows as well, also if only another element is used. One in a struct or an array does not.
. "$(dirname "$0")/lib.sh"

swift --version 2>&1 | grep -q 'Swift version 6.3.1'
cd "$work"
cat >main.swift <<'SWIFT'
import Synchronization

typealias Closure = @Sendable () -> Int
struct Wrapped { let closure: Closure }

@inline(never) @Sendable func stackAddress() -> Int {
    var local = 0
    return withUnsafeMutablePointer(to: &local) { Int(bitPattern: $0) }
}

@inline(never) func report(_ name: String, _ call: () -> Int) {
    let addresses = (0..<10).map { _ in call() }
    print(name, addresses[1] == addresses[9] ? "same" : "deeper")
}

final class Holder: Sendable {
    let bare = Mutex<Closure?>(stackAddress)
    let tuple = Mutex<(count: Int, closure: Closure)>((0, stackAddress))
    let wrapped = Mutex(Wrapped(closure: stackAddress))
    let array = Mutex<[Closure]>([stackAddress])
}

let holder = Holder()
report("bare") { holder.bare.withLock { $0 }?() ?? 0 }
let first = holder.tuple.withLock { $0.closure }
for _ in 0..<10 { holder.tuple.withLock { $0.count += 1 } }
let later = holder.tuple.withLock { $0.closure }
print("tuple", first() == later() ? "same" : "deeper")
report("struct") { holder.wrapped.withLock { $0 }.closure() }
report("array") { holder.array.withLock { $0 }[0]() }
SWIFT
swiftc -O main.swift -o main
./main | tee output
[ "$(paste -sd ' ' output)" = "bare deeper tuple deeper struct same array same" ]
