import CMoonraftSupport
import Glibc

/// The command line.
enum Arguments {
    /// The arguments as raw bytes, because a key need not be valid UTF-8.
    static let all: [[UInt8]] = {
        let arguments = moonraft_arguments()
        return (0...).lazy.map { arguments[$0] }.prefix { $0 != nil }.dropFirst().compactMap { argument in
            argument.map { Array(UnsafeRawBufferPointer(start: $0, count: strlen($0))) }
        }
    }()
}
