import Foundation

/// A server that accepts one connection, opens its windows as wide as HTTP/2 allows, and never reads.
final class SilentServer: @unchecked Sendable {
    let port: Int
    private let listener: Int32
    private let receivedPreface = DispatchSemaphore(value: 0)
    private var connection: Int32 = -1

    init() throws {
        listener = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_addr.s_addr = inet_addr("127.0.0.1")
        var length = socklen_t(MemoryLayout<sockaddr_in>.size)
        let listener = listener
        withUnsafeMutablePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                _ = (bind(listener, $0, length), listen(listener, 1), getsockname(listener, $0, &length))
            }
        }
        port = Int(UInt16(bigEndian: address.sin_port))
        Thread.detachNewThread { [self] in sendHello() }
    }

    deinit {
        close(connection)
        close(listener)
    }

    private func sendHello() {
        connection = accept(listener, nil, nil)
        let widest: UInt32 = (1 << 31) - 1
        let frames = [
            // SETTINGS_INITIAL_WINDOW_SIZE
            RawFrame(type: RawFrame.settings, payload: [0, 4] + bigEndian(widest)),
            RawFrame(type: RawFrame.windowUpdate, payload: bigEndian(widest - 65535)),
        ]
        let bytes = frames.flatMap(\.bytes)
        send(connection, bytes, bytes.count, Int32(MSG_NOSIGNAL))
        // The client needs a moment to take them.
        usleep(100_000)
        receivedPreface.signal()
    }

    func hasPreface() -> Bool { receivedPreface.wait(timeout: .now() + 5) == .success }
}
