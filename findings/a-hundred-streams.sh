#!/bin/sh
# swift-nio-http2 1.46.0 with etcd 3.5.16. Guess: if a server names no limit on streams, a client may open any number, as
# RFC 9113 says. etcd names none by default. SwiftNIO then opens 100, and holds the others back without an error.
# Hurts: Swift clients with many watches on one connection. Once 100 are open, every further call waits.
# Needs Swift 6, and takes a few minutes to build the library.
. "$(dirname "$0")/lib.sh"
debian_13_packages etcd-server=3.5.16-4 etcd-client=3.5.16-4

mkdir -p "$work/watches/Sources/watches"
cat >"$work/watches/Package.swift" <<'END'
// swift-tools-version: 5.10
import PackageDescription

let package = Package(
    name: "watches",
    dependencies: [
        .package(url: "https://github.com/apple/swift-nio", from: "2.101.0"),
        .package(url: "https://github.com/apple/swift-nio-http2", exact: "1.46.0"),
    ],
    targets: [
        .executableTarget(
            name: "watches",
            dependencies: [.product(name: "NIOPosix", package: "swift-nio"), .product(name: "NIOHTTP2", package: "swift-nio-http2")])
    ])
END
cat >"$work/watches/Sources/watches/main.swift" <<'END'
import NIOCore
import NIOHTTP2
import NIOPosix

let loop = MultiThreadedEventLoopGroup.singleton.next()
let connection = try ClientBootstrap(group: loop).connect(host: "127.0.0.1", port: Int(CommandLine.arguments[1])!).wait()
let multiplexer = try connection.configureHTTP2Pipeline(mode: .client) { $0.close() }.wait()
for _ in 0..<150 {
    let stream = try multiplexer.createStreamChannel { $0.eventLoop.makeSucceededVoidFuture() }.wait()
    let head = HTTP2Frame.FramePayload.headers(.init(headers: [
        ":method": "POST", ":scheme": "http", ":path": "/etcdserverpb.Watch/Watch", ":authority": "etcd",
        "content-type": "application/grpc",
    ]))
    stream.write(head, promise: nil)
    // A watch of the key "k".
    let request = ByteBuffer(bytes: [0, 0, 0, 0, 5, 10, 3, 10, 1, 107])
    stream.writeAndFlush(HTTP2Frame.FramePayload.data(.init(data: .byteBuffer(request))), promise: nil)
}
try connection.closeFuture.wait()
END
swift build --quiet --package-path "$work/watches"

# Sets $open to the number of watches that etcd has, of the 150 that were sent.
count_watches() {
    start_etcd "$@"
    "$work/watches/.build/debug/watches" "${address##*:}" &
    pids="$! $pids"
    sleep 5
    open=$(page "http://$address/metrics" | sed -n 's/^etcd_debugging_mvcc_watcher_total //p')
}
count_watches --max-concurrent-streams 1000
expect "watches if etcd names a limit of 1000" 150 "$open"
count_watches
expect "watches if etcd names no limit" 100 "$open"
