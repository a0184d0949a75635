import CMoonraftLua
import Glibc
import MoonraftCryptography
import MoonraftDisk
import MoonraftPluginSinks
import MoonraftTOML
import MoonraftText

/// A plugin's directory, read into memory once. So the same bytes are digested, checked and run.
package final class PluginPackage: Sendable {
    package struct File: Sendable {
        /// Path below the package, with `/` between parts.
        package let path: String
        package let bytes: [UInt8]

        /// What `lua` would compile: the file without a byte order mark, and without a first line such as `#!/bin/lua`.
        package var lua: [UInt8] {
            let code = TextFile.withoutMark(bytes[...])
            return Array(code.first == UInt8(ascii: "#") ? code.drop { $0 != 0x0A } : code)
        }

        /// Nil for UTF-8 text. Other code still loads if it compiles, because clusters have stored such plugins.
        var textProblem: TextFile.Problem? {
            do { _ = try TextFile.text(bytes) } catch { return error }
            return nil
        }
    }

    package static let maxFiles = 256
    package static let maxFileBytes = 256 << 10
    package static let maxLuaBytes = 1 << 20
    package static let maxBytes = 4 << 20
    private static let maxDepth = 6
    private static let luaSuffix = ".lua"

    package let name: String
    /// Where it was read from. For a plugin in one file, that file.
    package let directory: String
    /// Sorted by the bytes of their paths.
    package let files: [File]
    /// `sha256:` and the hex digest of the tree.
    package let digest: String
    /// The version of the Kubernetes volume from which the files were read; nil for any other source.
    package let volume: ProjectedVolume?

    /// Reads the directory at `directory`, or the file if that ends in `.lua`.
    ///
    /// - Throws: the first file that cannot be part of a package, because it is a link, a special file, too large or
    ///   badly named.
    package init(directory: String) throws(PluginError) {
        if directory.hasSuffix(Self.luaSuffix) {
            self.directory = directory
            name = String(baseName(of: directory).dropLast(Self.luaSuffix.count))
            volume = nil
            files = try Self.files(ofPlugin: name, in: directory)
            digest = Self.digest(files)
            return
        }
        var trimmed = directory
        while trimmed.count > 1 && trimmed.hasSuffix("/") { trimmed.removeLast() }
        self.directory = trimmed
        // The directory's own name, even if the path ends in "." or the like.
        var resolved = trimmed
        if let real = realpath(trimmed, nil) {
            resolved = String(cString: real)
            free(real)
        }
        name = baseName(of: resolved)
        guard PluginName.isValid(name) else {
            throw PluginError(file: trimmed, message: "\"\(name)\" is not a plugin name; \(PluginName.rule)")
        }
        let projected = ProjectedVolume.holding(trimmed)
        volume = projected?.volume
        let descriptor = open(projected?.path ?? trimmed, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW)
        guard descriptor >= 0 else { throw PluginError(file: trimmed, message: FileReading.reason(errno)) }
        var reader = Reader(root: trimmed)
        try reader.read(directory: descriptor, prefix: "", depth: 0)
        // Kubernetes deletes the old files after an update, so some may be missing.
        guard volume?.current == volume else { throw PluginError(file: trimmed, message: "changed while it was read") }
        files = reader.files.sorted { $0.path.utf8.lexicographicallyPrecedes($1.path.utf8) }
        digest = Self.digest(files)
    }

    /// Creates a package in memory, under the same rules as a directory.
    ///
    /// - Throws: the first file that cannot be part of a package.
    package init(name: String, files: [(path: String, bytes: [UInt8])]) throws(PluginError) {
        guard PluginName.isValid(name) else {
            throw PluginError(message: "\"\(name)\" is not a plugin name; \(PluginName.rule)")
        }
        self.name = name
        directory = name
        volume = nil
        var reader = Reader(root: name)
        for file in files { try reader.add(path: file.path, bytes: file.bytes) }
        self.files = reader.files.sorted { $0.path.utf8.lexicographicallyPrecedes($1.path.utf8) }
        digest = Self.digest(self.files)
    }

    /// `NAME.lua`, and `NAME_test.lua` if it lies beside it.
    private static func files(ofPlugin name: String, in path: String) throws(PluginError) -> [File] {
        guard PluginName.isValid(name) else {
            throw PluginError(file: path, message: "\"\(name)\" is not a plugin name; \(PluginName.rule)")
        }
        let tests = path.dropLast(luaSuffix.count) + "_test.lua"
        var reader = Reader(root: path)
        for (source, target) in [(path, name + luaSuffix), (String(tests), "tests/\(name)_test.lua")] {
            let descriptor = open(source, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
            if descriptor < 0, errno == ENOENT, source != path { continue }
            guard descriptor >= 0 else { throw PluginError(file: source, message: FileReading.reason(errno)) }
            defer { close(descriptor) }
            let bytes: [UInt8]
            do {
                bytes = try FileReading.read(descriptor: descriptor, maximum: maxFileBytes)
            } catch {
                throw PluginError(file: source, message: error.message)
            }
            try reader.add(path: target, bytes: bytes)
        }
        return reader.files.sorted { $0.path.utf8.lexicographicallyPrecedes($1.path.utf8) }
    }

    /// Whether it is a Lua file without a manifest, perhaps with tests.
    package var isOneFile: Bool {
        file(name + Self.luaSuffix) != nil && files.count { !$0.path.hasPrefix("tests/") } == 1
    }

    /// The path of one of its files, for messages.
    package func location(of path: String) -> String {
        guard directory.hasSuffix(Self.luaSuffix) else { return "\(directory)/\(path)" }
        return "\(directory.dropLast(name.count + Self.luaSuffix.count))\(path.trimmingPrefix("tests/"))"
    }

    /// The path of the package with a name: its directory, or else its file.
    ///
    /// - Parameter other: a folder that counts if the first one has neither.
    package static func path(of name: String, in folder: String, or other: String? = nil) -> String {
        let paths = [folder, other].compactMap(\.self).flatMap { ["\($0)/\(name)", "\($0)/\(name)\(luaSuffix)"] }
        // A broken link or a missing permission must be an error. Otherwise another package would silently take its place.
        var status = stat()
        return paths.first { lstat($0, &status) == 0 || errno != ENOENT } ?? paths[0]
    }

    package func file(_ path: String) -> File? { files.first { $0.path == path } }

    /// The Lua files that are not tests.
    var code: [File] { files.filter { $0.path.hasSuffix(".lua") && !$0.path.hasPrefix("tests/") } }

    private static func digest(_ files: [File]) -> String {
        let hash = RunningHash(.sha256)
        func add(_ count: Int) {
            withUnsafeBytes(of: UInt64(count).bigEndian) { hash.update($0) }
        }
        for file in files {
            add(file.path.utf8.count)
            hash.update(Array(file.path.utf8))
            add(file.bytes.count)
            hash.update(file.bytes)
        }
        return "sha256:" + Hex.encode(hash.digest.bytes)
    }

    /// The private modules by their names for `require`: `lua/a/b.lua` is `NAME.a.b`.
    var modules: [(module: String, file: File)] {
        files.compactMap { file in
            guard file.path.hasPrefix("lua/"), file.path.hasSuffix(".lua") else { return nil }
            let inner = file.path.dropFirst(4).dropLast(4).replacing("/", with: ".")
            return ("\(name).\(inner)", file)
        }
    }

    /// The name of a file in Lua's error messages: the package and the path.
    package func chunk(_ file: File) -> String { isOneFile ? "@\(shownPath(file))" : "@\(name)/\(file.path)" }

    /// The tests of a single file lie beside it.
    package func shownPath(_ file: File) -> String {
        isOneFile ? String(file.path.trimmingPrefix("tests/")) : file.path
    }

    private struct Reader {
        let root: String
        var files: [File] = []
        var total = 0
        var luaTotal = 0
        var folded: Set<String> = []

        /// Reads one directory; closes the descriptor.
        mutating func read(directory: Int32, prefix: String, depth: Int) throws(PluginError) {
            guard depth <= PluginPackage.maxDepth else {
                close(directory)
                throw error(prefix, "directories are nested too deep")
            }
            guard let stream = fdopendir(directory) else {
                close(directory)
                throw error(prefix, FileReading.reason(errno))
            }
            defer { closedir(stream) }
            var names: [String] = []
            while let entry = readdir(stream) {
                let name = withUnsafePointer(to: &entry.pointee.d_name) { pointer in
                    pointer.withMemoryRebound(to: CChar.self, capacity: 256) { String(cString: $0) }
                }
                // Hidden files belong to editors and to version control.
                if name.hasPrefix(".") { continue }
                names.append(name)
                guard names.count <= PluginPackage.maxFiles else {
                    throw error(prefix, "more than \(PluginPackage.maxFiles) files")
                }
            }
            for name in names.sorted() {
                try add(name, prefix: prefix, depth: depth, directory: dirfd(stream))
            }
        }

        private mutating func add(
            _ name: String, prefix: String, depth: Int, directory: Int32
        ) throws(PluginError) {
            let path = prefix + name
            guard Self.isValid(name, prefix: prefix) else { throw error(path, "this file name is not allowed") }
            guard folded.insert(path.lowercased()).inserted else {
                throw error(path, "another name differs only in case")
            }
            let descriptor = openat(directory, name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK)
            guard descriptor >= 0 else {
                throw error(path, errno == ELOOP ? "symbolic links are rejected" : FileReading.reason(errno))
            }
            var info = stat()
            guard fstat(descriptor, &info) == 0 else {
                close(descriptor)
                throw error(path, FileReading.reason(errno))
            }
            if info.st_mode & S_IFMT == S_IFDIR {
                try read(directory: descriptor, prefix: path + "/", depth: depth + 1)
                return
            }
            defer { close(descriptor) }
            guard info.st_mode & S_IFMT == S_IFREG else { throw error(path, "only regular files are allowed") }
            guard files.count < PluginPackage.maxFiles else {
                throw error(path, "more than \(PluginPackage.maxFiles) files")
            }
            let bytes: [UInt8]
            do {
                bytes = try FileReading.read(descriptor: descriptor, maximum: PluginPackage.maxFileBytes)
            } catch {
                throw self.error(path, error.message)
            }
            try take(path, bytes)
        }

        /// Adds a file that was never in a directory.
        mutating func add(path: String, bytes: [UInt8]) throws(PluginError) {
            let parts = path.split(separator: "/", omittingEmptySubsequences: false).map(String.init)
            var prefix = ""
            for part in parts {
                guard parts.count <= PluginPackage.maxDepth + 1, Self.isValid(part, prefix: prefix) else {
                    throw error(path, "this file name is not allowed")
                }
                prefix += part + "/"
            }
            guard folded.insert(path.lowercased()).inserted else {
                throw error(path, "another name differs only in case")
            }
            guard files.count < PluginPackage.maxFiles else {
                throw error(path, "more than \(PluginPackage.maxFiles) files")
            }
            guard bytes.count <= PluginPackage.maxFileBytes else {
                throw error(path, "larger than \(PluginPackage.maxFileBytes) bytes")
            }
            try take(path, bytes)
        }

        private mutating func take(_ path: String, _ bytes: [UInt8]) throws(PluginError) {
            total += bytes.count
            guard total <= PluginPackage.maxBytes else {
                throw error(path, "the package is larger than \(PluginPackage.maxBytes) bytes")
            }
            if path.hasSuffix(".lua") {
                luaTotal += bytes.count
                guard luaTotal <= PluginPackage.maxLuaBytes else {
                    throw error(path, "the package has more than \(PluginPackage.maxLuaBytes) bytes of Lua")
                }
                guard bytes.first != 0x1B else { throw error(path, "precompiled Lua is rejected") }
            }
            files.append(File(path: path, bytes: bytes))
        }

        /// Only plain names are valid. Names of Lua modules must also work with `require`.
        private static func isValid(_ name: String, prefix: String) -> Bool {
            let bytes = Array(name.utf8)
            guard let first = bytes.first, bytes.count <= 100, first != UInt8(ascii: "."), first != UInt8(ascii: "-")
            else {
                return false
            }
            let plain = bytes.allSatisfy { byte in
                switch byte {
                case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
                    UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "-"), UInt8(ascii: "_"), UInt8(ascii: "."):
                    true
                default: false
                }
            }
            guard plain, prefix.hasPrefix("lua/") else { return plain }
            let stem = name.hasSuffix(".lua") ? String(name.dropLast(4)) : name
            return stem.utf8.count <= 64 && !stem.contains(".")
        }

        private func error(_ path: String, _ message: String) -> PluginError {
            PluginError(file: path.isEmpty ? root : "\(root)/\(path)", message: message)
        }
    }
}

/// Names of plugins and bindings: `[a-z0-9][a-z0-9_-]{0,63}`. They are safe as file names, labels and metadata.
enum PluginName {
    static func isValid(_ name: String) -> Bool {
        let bytes = Array(name.utf8)
        guard let first = bytes.first, bytes.count <= 64, isAlphanumeric(first) else { return false }
        return bytes.allSatisfy { isAlphanumeric($0) || $0 == UInt8(ascii: "-") || $0 == UInt8(ascii: "_") }
    }

    private static func isAlphanumeric(_ byte: UInt8) -> Bool {
        (UInt8(ascii: "a")...UInt8(ascii: "z")).contains(byte) || (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte)
    }

    static let rule = "names are 1 to 64 of a-z, 0-9, '-' and '_', and start with a letter or digit"
}

/// Why a plugin or a set of plugins cannot be loaded.
package struct PluginError: Error, Equatable, Sendable, CustomStringConvertible {
    package let location: TOMLLocation?
    /// The file or directory, if the error has no location in a TOML file.
    package let file: String?
    package let message: String
    /// Why `init` rejects the configuration; nil for any other error.
    package var rejection: String?

    package init(file: String? = nil, message: String) {
        location = nil
        self.file = file
        self.message = message
    }

    package init(_ error: ConfigurationError) {
        location = error.location
        file = nil
        message = error.message
    }

    package init(location: TOMLLocation?, message: String) {
        self.location = location
        file = nil
        self.message = message
    }

    package var description: String {
        if let location { return "\(location): \(message)" }
        if let file { return "\(file): \(message)" }
        return message
    }
}

/// A directory that Kubernetes fills from a ConfigMap or a Secret. The files are in a hidden directory, to which the link
/// `..data` points. An update writes another hidden directory and replaces the link in one step.
package struct ProjectedVolume: Equatable, Sendable {
    let directory: String
    /// The name of the hidden directory. It differs for each update.
    package let version: String

    /// Nil for an ordinary directory.
    package init?(directory: String) {
        guard let version = Self.target(ofLink: directory + "/..data"), version.hasPrefix(".."), version != "..",
            !version.contains("/")
        else { return nil }
        self.directory = directory
        self.version = version
    }

    /// The volume that holds a package, and the package's real directory in it. A volume is either one package, or has
    /// a link for each of several. No other link is followed.
    package static func holding(_ package: String) -> (volume: ProjectedVolume, path: String)? {
        if let link = target(ofLink: package) {
            let name = baseName(of: package)
            guard link == "..data/" + name, let volume = ProjectedVolume(directory: package.dropLast(name.count) + ".")
            else { return nil }
            return (volume, "\(volume.directory)/\(volume.version)/\(name)")
        }
        return ProjectedVolume(directory: package).map { ($0, "\(package)/\($0.version)") }
    }

    /// The volume as it is now.
    var current: ProjectedVolume? { ProjectedVolume(directory: directory) }

    private static func target(ofLink path: String) -> String? {
        var bytes = [UInt8](repeating: 0, count: Int(PATH_MAX))
        let count = readlink(path, &bytes, bytes.count)
        return count > 0 ? String(decoding: bytes[..<count], as: UTF8.self) : nil
    }
}
