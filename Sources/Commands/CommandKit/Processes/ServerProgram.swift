import FoundationEssentials
import Glibc

/// The program `moonraft`, which has the code for local files.
package enum ServerProgram {
    /// Replaces this process. Returns only by an error.
    ///
    /// - Parameters:
    ///   - words: the name under which the program runs, and its arguments.
    ///   - command: what the user has typed, for that error.
    package static func run(_ words: [String], for command: String) throws(CommandError) -> Never {
        let pointers = words.map { strdup($0) } + [nil]
        defer { for pointer in pointers { free(pointer) } }
        // An image in the form of etcd's has only etcd's names.
        let names = ["moonraft"] + (words.first == "etcdutl" && Program.invokedName != "etcdutl" ? ["etcdutl"] : [])
        execv(try path(names, for: command), pointers)
        throw missing(String(cString: strerror(errno)), for: command)
    }

    /// Runs a command on this process's streams. Returns nil if it has succeeded.
    package static func wait(for words: [String], of command: String) async throws(CommandError) -> ChildProcess
        .Failure?
    {
        let program = try path(["moonraft"], for: command)
        return await ChildProcess.run(([program] + words).map { Array($0.utf8) }, adding: ["MOONCTL_FORWARDED=1"])
    }

    /// Runs a command and returns its standard output. It prints its errors itself.
    package static func output(of words: [String], for purpose: String = "a new set of plugins", input: Data = Data())
        async throws(CommandError) -> Data
    {
        let file = try await outputFile(of: words, for: purpose, input: input)
        defer { fclose(file) }
        return Data(ChildProcess.readAll(file))
    }

    /// The same for an output that may be too long for memory. The caller closes the file.
    package static func outputFile(of words: [String], for purpose: String, input: Data = Data())
        async throws(CommandError) -> UnsafeMutablePointer<FILE>
    {
        let program = try path(["moonraft"], for: purpose)
        // Files, so that neither process waits for the other to empty a pipe.
        guard let source = tmpfile(), let target = tmpfile(), Output.write(Array(input), fileno(source)) else {
            throw CommandError(.error, "cannot write a temporary file: \(String(cString: strerror(errno)))")
        }
        defer { fclose(source) }
        lseek(fileno(source), 0, SEEK_SET)
        let failure = await ChildProcess.run(
            ([program] + words).map { Array($0.utf8) }, adding: ["MOONCTL_FORWARDED=1"],
            descriptors: [STDIN_FILENO: fileno(source), STDOUT_FILENO: fileno(target)])
        if let failure {
            fclose(target)
            throw CommandError(.error, failure.reason.hasPrefix("exit") ? nil : "moonraft: \(failure.reason)")
        }
        lseek(fileno(target), 0, SEEK_SET)
        return target
    }

    /// The program beside this one comes first, because it has the same version.
    package static func path(_ names: [String], for command: String) throws(CommandError) -> String {
        let own = try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/exe")
        let beside = own.map { own in
            names.map { URL(fileURLWithPath: own).deletingLastPathComponent().path + "/\($0)" }
        }
        let onPath = (environment("PATH") ?? "/usr/bin:/bin").split(separator: ":").map { "\($0)/moonraft" }
        if let found = ((beside ?? []) + onPath).first(where: FileManager.default.isExecutableFile) { return found }
        throw missing("it is neither beside \(Program.name) nor on the PATH", for: command)
    }

    private static func missing(_ reason: String, for command: String) -> CommandError {
        CommandError(
            .error, "\(command) needs the program moonraft: \(reason)",
            hint: "Install moonraft on this machine. It does not have to run.")
    }
}
