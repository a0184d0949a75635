import Configuration
import FoundationEssentials
import Plugins
import SwiftProtobuf
import Wire

/// `plugin push`: stores packages in the cluster, and a new set that uses them.
enum PluginPush {
    static let command = Command(
        name: "push", usage: "push <folder>...",
        summary: "Tests plugins and stores them in a new set, which has no effect before it is activated",
        flags: [
            .text("bindings", "", "a file with [[plugin]] tables for the set; others keep theirs"),
            .bool("replace", "leave out everything that the last set had besides"),
        ],
        run: run)

    /// Pieces stay well below the smallest limit on requests that is in use.
    private static let pieceBytes = 512 << 10

    private struct Pushed {
        let package: PluginPackage
        let manifest: PluginManifest
    }

    @Sendable private static func run(_ invocation: Invocation) async throws(CommandError) {
        let file = invocation.text("bindings")
        guard !invocation.arguments.isEmpty || !file.isEmpty else {
            throw .badArguments("plugin push needs at least one folder")
        }
        let session = try Session(invocation, printing: nil)
        var pushed: [Pushed] = []
        for argument in invocation.arguments {
            pushed.append(try checked(String(decoding: argument, as: UTF8.self), session))
        }
        let changes = try tables(file)
        let state = try await PluginSetCommands.sets(session)
        let set = try set(pushed, changes, state, replaces: invocation.bool("replace"))
        for package in pushed where !state.packages.contains(package.package.digest) {
            try await upload(package.package, session)
        }
        var request = Moonraftpb_PluginPutSetRequest()
        request.set = set
        request.base = state.head
        let reply: Moonraftpb_PluginPutSetResponse = try await session.call(.pluginPutSet, request)
        session.line(
            "Set \(reply.number) pushed: \(set.packages.map { "\($0.name) \($0.version)" }.joined(separator: ", "))")
        session.line("`\(Program.name) plugin activate` puts it in force")
    }

    /// Reads a package, checks its code and runs its tests, so that a mistake is found before anything leaves this
    /// machine.
    private static func checked(_ folder: String, _ session: Session) throws(CommandError) -> Pushed {
        do throws(PluginError) {
            let package = try PluginPackage(directory: folder)
            let manifest = try PluginManifest(package)
            for mistake in try PluginReports.mistakes(package, manifest) { session.warn("Warning: \(mistake)") }
            let report = try PluginTestRunner.run(path: folder)
            if let failure = report.failures.first {
                throw PluginError(
                    message: "the tests of \(package.name) fail: \(failure.name): \(failure.failure ?? "")")
            }
            return Pushed(package: package, manifest: manifest)
        } catch {
            throw CommandError(.error, "\(error)")
        }
    }

    private static func tables(_ file: String) throws(CommandError) -> [BindingText.Table] {
        if file.isEmpty { return [] }
        guard let data = FileManager.default.contents(atPath: file), let text = String(validating: data, as: UTF8.self)
        else { throw CommandError(.error, "cannot read \(file)") }
        do throws(ConfigurationError) {
            return try BindingText.tables(text, file: file)
        } catch {
            throw CommandError(.error, "\(error)")
        }
    }

    /// The new set: the last one with the new packages and bindings.
    private static func set(
        _ pushed: [Pushed], _ changes: [BindingText.Table], _ state: Moonraftpb_PluginListResponse, replaces: Bool
    ) throws(CommandError) -> Moonraftpb_PluginSet {
        let base = replaces ? nil : state.sets.first { $0.number == state.head }
        var set = Moonraftpb_PluginSet()
        do throws(ConfigurationError) {
            let old = try BindingText.tables(base?.bindings ?? "", file: "set \(state.head)")
            set.bindings = BindingText.merge(
                old, changes: changes, packages: pushed.map { ($0.package.name, $0.manifest.priority) })
            for name in Set(try BindingText.tables(set.bindings, file: "set").map(\.binding.name)).sorted() {
                if let new = pushed.last(where: { $0.package.name == name }) {
                    var entry = Moonraftpb_PluginPackage()
                    entry.name = name
                    entry.version = new.manifest.version
                    entry.digest = new.package.digest
                    set.packages.append(entry)
                } else if let known = base?.packages.first(where: { $0.name == name }) {
                    set.packages.append(known)
                } else {
                    throw ConfigurationError(message: "the bindings name \"\(name)\", but its folder was not given")
                }
            }
        } catch {
            throw CommandError(.error, "\(error)")
        }
        return set
    }

    private static func upload(_ package: PluginPackage, _ session: Session) async throws(CommandError) {
        var pieces = [Moonraftpb_PluginFiles()]
        var size = 0
        for file in package.files {
            if size > 0, size + file.bytes.count > pieceBytes {
                pieces.append(Moonraftpb_PluginFiles())
                size = 0
            }
            var entry = Moonraftpb_PluginFile()
            entry.path = file.path
            entry.data = Data(file.bytes)
            pieces[pieces.count - 1].files.append(entry)
            size += file.bytes.count
        }
        for (index, piece) in pieces.enumerated() {
            var request = Moonraftpb_PluginPutPieceRequest()
            request.digest = package.digest
            request.index = UInt32(index)
            request.count = UInt32(pieces.count)
            guard let data = try? piece.serializedBytes() as [UInt8] else { continue }
            request.data = Data(data)
            let _: Moonraftpb_PluginPutPieceResponse = try await session.call(.pluginPutPiece, request)
        }
    }
}
