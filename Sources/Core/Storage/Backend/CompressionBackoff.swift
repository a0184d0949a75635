/// Skips most attempts to compress while all of them fail, as with encrypted values. One success ends that.
///
/// It counts bytes, so many short values that fail do not keep a long one from being tried.
struct CompressionBackoff {
    /// So many attempts in a row may fail without consequence.
    static let toleratedFailures = 16
    /// After each further failure, this many times its bytes are skipped.
    static let skipFactor = 7

    private var failures = 0
    private var bytesToSkip = 0

    mutating func skips(bytes: Int) -> Bool {
        guard bytes <= bytesToSkip else { return false }
        bytesToSkip -= bytes
        return true
    }

    mutating func noteAttempt(bytes: Int, succeeded: Bool) {
        failures = succeeded ? 0 : failures + 1
        bytesToSkip = failures > Self.toleratedFailures ? Self.skipFactor * bytes : 0
    }
}
