import MoonraftCryptography
import MoonraftPluginSinks

/// Key sets by file and algorithms. The VMs of a binding share them, so each file is parsed once.
struct KeySetCache {
    private var sets: [String: JWTKeySet] = [:]

    /// - Parameter warn: called once with the keys of the file that were skipped.
    mutating func load(
        _ path: String, _ algorithms: Set<JWTAlgorithm>?, warn: (String) -> Void
    ) throws(JWTError) -> JWTKeySet {
        let names = algorithms.map { $0.map(\.rawValue).sorted().joined(separator: ",") } ?? "*"
        let key = "\(names) \(path)"
        if let set = sets[key] { return set }
        let bytes: [UInt8]
        do {
            bytes = try FileReading.read(path, maximum: 1 << 20, followLinks: true)
        } catch {
            throw JWTError("\(path): \(error.message)")
        }
        let set = try JWTKeySet(file: bytes, algorithms: algorithms)
        if let skipped = set.skipped { warn(skipped) }
        sets[key] = set
        return set
    }
}
