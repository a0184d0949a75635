import CMoonraftLua
import MoonraftCryptography
import MoonraftPluginSinks
import MoonraftText

/// `hash.*`, `random.bytes`, and the methods of secrets and files.
package enum SecretFunctions {
    static let maxRandomBytes = 1024

    package static func hash(_ call: HostCall) throws(HostError) {
        let bytes = try call.bytes(0, "bytes")
        call.charge(bytes.count / 64 + 50)
        call.push(Hex.encode(HashFunction.sha256.hash(bytes).bytes))
    }

    static func hmac(_ call: HostCall, _ context: VMContext) throws(HostError) {
        let key = try context.secretOrBytes(call, 0, "key")
        let bytes = try call.bytes(1, "bytes")
        call.charge(bytes.count / 64 + 100)
        call.push(Hex.encode(HMACKey(.sha256, key).code(bytes).bytes))
    }

    static func random(_ call: HostCall, _ context: VMContext) throws(HostError) {
        let count = Int(try call.integer(0, "count"))
        guard (1...maxRandomBytes).contains(count) else { throw HostError("count must be 1 to \(maxRandomBytes)") }
        call.charge(count / 64 + 100)
        var bytes = context.plugin.environment.seed == nil ? Secret.random(count) : []
        while bytes.count < count, let seed = context.plugin.environment.seed {
            context.seededBlocks += 1
            bytes += HashFunction.sha256.hash(Array("\(seed) \(context.seededBlocks)".utf8)).bytes
        }
        bytes.prefix(count).withUnsafeBytes { call.push($0) }
    }

    static func equals(_ call: HostCall, _ context: VMContext) throws(HostError) {
        call.push(constantTimeEquals(try context.secret(call, 0), try context.secretOrBytes(call, 1, "other")))
    }

    static func sha256(_ call: HostCall, _ context: VMContext) throws(HostError) {
        guard try call.handle(0, MOONRAFT_HANDLE_SECRET, "self") != SecretNumber.password else {
            throw HostError("a password has no sha256; use verify_bcrypt or verify_sha256")
        }
        call.push(Hex.encode(HashFunction.sha256.hash(try context.secret(call, 0)).bytes))
    }

    static func verifySHA256(_ call: HostCall, _ context: VMContext) throws(HostError) {
        let secret = try context.secret(call, 0)
        let expected = try call.string(1, "hex").lowercased()
        let hash = RunningHash(.sha256)
        if !call.isNil(2) { hash.update(try call.bytes(2, "salt")) }
        hash.update(secret)
        call.charge(100)
        call.push(constantTimeEquals(Array(Hex.encode(hash.digest.bytes).utf8), Array(expected.utf8)))
    }

    /// Equality in a time that depends only on the lengths.
    private static func constantTimeEquals(_ a: [UInt8], _ b: [UInt8]) -> Bool {
        // Compares digests, which have the same length, so the time does not reveal where the inputs differ.
        Secret.equal(HashFunction.sha256.hash(a).bytes, HashFunction.sha256.hash(b).bytes)
    }

    package static func read(_ call: HostCall, _ context: VMContext) throws(HostError) {
        let path = try context.file(call, 0, "self").path
        guard context.plugin.environment.isOnMember else {
            context.needsFileOfMembers = true
            throw HostError("\(path) is a file of the members")
        }
        let bytes: [UInt8]
        do throws(FileReading.Failure) {
            bytes = try FileReading.read(path, maximum: 1 << 20, followLinks: true)
        } catch {
            throw HostError(error.message)
        }
        TextFile.withoutMark(bytes[...]).withUnsafeBytes { call.push($0) }
    }
}
