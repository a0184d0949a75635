import Glibc
import NIOPosix

/// Runs a program until it ends, with this process's standard streams.
enum ChildProcess {
    struct Failure {
        let reason: String
        /// The exit code for this process, if it passes on that of the program.
        let code: Int32
    }

    /// Runs a program from PATH. `variables` are added after the inherited ones.
    /// - Returns: nil when it exited with 0; otherwise what happened.
    static func run(_ words: [[UInt8]], adding variables: [String]) -> Failure? {
        guard let name = words.first else { return nil }
        var inherited: [[UInt8]] = []
        if let file = fopen("/proc/self/environ", "r") {
            defer { fclose(file) }
            inherited = readAll(file).split(separator: 0).map(Array.init)
        }
        let names = variables.compactMap { $0.split(separator: "=").first.map { Array("\($0)=".utf8) } }
        inherited.removeAll { variable in names.contains { variable.starts(with: $0) } }
        var process = pid_t()
        let status = withPointers(words) { arguments in
            withPointers(inherited + variables.map { Array($0.utf8) }) { environment in
                posix_spawnp(
                    &process, String(decoding: name, as: UTF8.self), nil, nil, arguments,
                    environment)
            }
        }
        if status != 0 {
            let reason = String(cString: strerror(status)).lowercased()
            return Failure(reason: "exec: \(GoText.quote(name)): \(reason)", code: 1)
        }
        var result: Int32 = 0
        while waitpid(process, &result, 0) < 0, errno == EINTR {}
        let signal = result & 0x7F
        if signal != 0 { return Failure(reason: "signal: \(signal)", code: 128 + signal) }
        let code = (result >> 8) & 0xFF
        return code == 0 ? nil : Failure(reason: "exit status \(code)", code: code)
    }

    /// The same, while other tasks continue.
    static func runAside(_ words: [[UInt8]], adding variables: [String]) async -> Failure? {
        do {
            return try await NIOThreadPool.singleton.runIfActive { run(words, adding: variables) }
        } catch {
            return Failure(reason: "\(error)", code: 1)
        }
    }

    private static func readAll(_ file: UnsafeMutablePointer<FILE>) -> [UInt8] {
        var bytes: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 16 << 10)
        while true {
            let count = fread(&chunk, 1, chunk.count, file)
            if count == 0 { return bytes }
            bytes += chunk[..<count]
        }
    }

    /// Passes the strings as a C array of C strings that is valid while `body` runs.
    private static func withPointers<Result>(
        _ texts: [[UInt8]], _ body: ([UnsafeMutablePointer<CChar>?]) -> Result
    ) -> Result {
        let copies = texts.map { strdup(($0 + [0]).map { CChar(bitPattern: $0) }) }
        defer { for copy in copies { free(copy) } }
        return body(copies + [nil])
    }
}
