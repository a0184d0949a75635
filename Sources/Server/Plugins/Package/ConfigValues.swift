import CLua
import Configuration

/// The secrets and files of a checked configuration, by handle number from 1.
struct ConfigValues: Sendable {
    private(set) var secrets: [[UInt8]] = []
    private(set) var files: [ConfiguredFile] = []
    private let directory: String
    /// Defaults are checked when the manifest is read. There is no directory yet, so files are not checked.
    private let isDefault: Bool
    /// Whether the configuration may only name files below `directory`. It then comes from the cluster, and a user who may
    /// change that must not read all files of the members.
    private let isConfined: Bool

    init(directory: String, isDefault: Bool = false, isConfined: Bool = false) {
        self.isConfined = isConfined
        self.directory = directory
        self.isDefault = isDefault
    }

    mutating func addSecret(_ bytes: [UInt8]) -> LuaValue {
        secrets.append(bytes)
        return .handle(kind: MOONRAFT_HANDLE_SECRET.int32, number: Int32(secrets.count))
    }

    mutating func addFile(
        _ path: String, _ fail: (String) -> ConfigurationError
    ) throws(ConfigurationError) -> LuaValue {
        try checkConfined(path, fail)
        let full = path.hasPrefix("/") ? path : directory.isEmpty ? path : "\(directory)/\(path)"
        if !isDefault {
            if let error = FileReading.problem(full) { throw fail("\(full): \(error)") }
        }
        files.append(ConfiguredFile(path: full))
        return .handle(kind: MOONRAFT_HANDLE_FILE.int32, number: Int32(files.count))
    }

    private func checkConfined(
        _ path: String, _ fail: (String) -> ConfigurationError
    ) throws(ConfigurationError) {
        if isConfined, path.hasPrefix("/") || path.split(separator: "/").contains("..") {
            throw fail("\(path): a set of the cluster can only use files below the folder of the configuration file")
        }
    }

    func readSecretFile(
        _ path: String, _ fail: (String) -> ConfigurationError
    ) throws(ConfigurationError) -> [UInt8] {
        guard !isDefault else { return [] }
        try checkConfined(path, fail)
        let full = path.hasPrefix("/") ? path : "\(directory)/\(path)"
        do {
            var bytes = try FileReading.read(full, maximum: 64 << 10, followLinks: true)
            // Files from an editor or `echo` end with a newline, which is not part of the secret.
            while let last = bytes.last, last == 0x0A || last == 0x0D { bytes.removeLast() }
            return bytes
        } catch {
            throw fail("\(full): \(error.message)")
        }
    }
}

/// A file that the operator named in a plugin's configuration.
struct ConfiguredFile: Sendable, Hashable {
    let path: String
}
