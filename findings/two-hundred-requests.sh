#!/bin/sh
# swift-nio-http2 1.46.0 with etcd 3.5.16. Guess: a client with default settings can send one get after the other for as
# long as it likes. etcd measures the link with a ping for each request, and SwiftNIO accepts 200 pings in 30 seconds. So
# the client ends its own connection with an error.
# Hurts: Swift clients of etcd that send more than about seven requests per second.
# Needs Swift 6, and takes a few minutes to build the library.
. "$(dirname "$0")/lib.sh"
debian_13_packages etcd-server=3.5.16-4 etcd-client=3.5.16-4

mkdir -p "$work/gets/Sources/gets"
cat >"$work/gets/Package.swift" <<'END'
// swift-tools-version: 5.10
import PackageDescription

let package = Package(
    name: "gets",
    dependencies: [
        .package(url: "https://github.com/apple/swift-nio", from: "2.101.0"),
        .package(url: "https://github.com/apple/swift-nio-http2", exact: "1.46.0"),
    ],
    targets: [
        .executableTarget(
            name: "gets",
            dependencies: [.product(name: "NIOPosix", package: "swift-nio"), .product(name: "NIOHTTP2", package: "swift-nio-http2")])
    ])
END
cat >"$work/gets/Sources/gets/main.swift" <<'END'
import Glibc
import NIOCore
import NIOHTTP2
import NIOPosix

final class ErrorPrinter: ChannelInboundHandler, Sendable {
    typealias InboundIn = Any

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        print(type(of: error))
        exit(0)
    }
}

let loop = MultiThreadedEventLoopGroup.singleton.next()
let connection = try ClientBootstrap(group: loop).connect(host: "127.0.0.1", port: Int(CommandLine.arguments[1])!).wait()
let multiplexer = try connection.configureHTTP2Pipeline(mode: .client) { $0.close() }.wait()
try connection.pipeline.addHandler(ErrorPrinter()).wait()
for _ in 0..<Int(CommandLine.arguments[2])! {
    let stream = try multiplexer.createStreamChannel { $0.eventLoop.makeSucceededVoidFuture() }.wait()
    let head = HTTP2Frame.FramePayload.headers(.init(headers: [
        ":method": "POST", ":scheme": "http", ":path": "/etcdserverpb.KV/Range", ":authority": "etcd",
        "content-type": "application/grpc",
    ]))
    stream.write(head, promise: nil)
    // A get of the key "k".
    let request = ByteBuffer(bytes: [0, 0, 0, 0, 3, 10, 1, 107])
    stream.writeAndFlush(HTTP2Frame.FramePayload.data(.init(data: .byteBuffer(request), endStream: true)), promise: nil)
    try stream.closeFuture.wait()
}
print("no error")
END
swift build --quiet --package-path "$work/gets"

start_etcd
expect "150 gets" "no error" "$("$work/gets/.build/debug/gets" "${address##*:}" 150)"
expect "300 gets" ExcessiveControlFrames "$("$work/gets/.build/debug/gets" "${address##*:}" 300)"
