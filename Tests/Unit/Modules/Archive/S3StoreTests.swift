import Glibc
import MoonraftDisk
import Testing

@testable import MoonraftArchive

@Suite struct S3StoreTests {
    private let server = ScriptedTransport()
    private let begun = AWSClient.Response.text("<UploadId>1</UploadId>")
    private let completed = AWSClient.Response.text("<CompleteMultipartUploadResult/>")

    private func write(_ pieces: String...) throws {
        try server.store().write("object", for: []) { append in
            for piece in pieces { try append(Array(piece.utf8)) }
        }
    }

    private func read() throws -> String {
        var content: [UInt8] = []
        try server.store().read("object") { content += $0 }
        return String(decoding: content, as: UTF8.self)
    }

    private func kindOfFailure(_ work: () throws -> Any) -> ArchiveError.Kind? {
        #expect(throws: ArchiveError.self) { try work() }?.kind
    }

    @Test func aPutHasTheChecksumThatObjectLockRequires() throws {
        server.willSend(.text())
        try write("abcd")
        #expect(server.requests.map(\.headers.last) == ["Content-MD5: 4vxxTEcn7pOV8yTNLn8zHw=="])
    }

    @Test(arguments: ["i", "ijkl"])
    func allPartsButTheLastHaveOneLengthAsR2Requires(last: String) throws {
        server.willSend(begun, .text(), .text(), .text(), completed)
        try write("abc", "", "defgh" + last)
        let parts = server.requests.filter { $0.method == "PUT" }.map { String(decoding: $0.body, as: UTF8.self) }
        #expect(parts == ["abcd", "efgh", last])
    }

    @Test func theLargestObjectsFitIntoTenThousandParts() throws {
        var upload: any Upload = try server.store().beginUpload("object")
        upload.expect(bytes: 32_000)
        #expect((upload as? S3Upload)?.partBytes == 4)
        upload.expect(bytes: 80_000)
        #expect((upload as? S3Upload)?.partBytes == 10)
    }

    @Test func aCompletionThatFailsAfterItsStatusIsRepeated() throws {
        server.willSend(begun, .text(), .text(), .failure(200, "InternalError"), completed)
        try write("abcde")
    }

    @Test(arguments: [AWSClient.Response.failure(200, "InternalError"), .failure(307, "TemporaryRedirect")])
    func aListIsRepeatedAfterAPassingError(response: AWSClient.Response) throws {
        server.willSend(response, .text("<ListBucketResult><Key>prefix/a</Key></ListBucketResult>"))
        #expect(try server.store().list("") == ["a"])
    }

    @Test(arguments: [("InternalError", ArchiveError.Kind.unavailable), ("AccessDenied", .other)])
    func anErrorWithStatus200IsNeverASuccess(code: String, kind: ArchiveError.Kind) throws {
        server.willSend(.failure(200, code), times: 4 * AWSClient.maxAttempts)
        let store = try server.store()
        let calls: [() throws -> Any] = [{ try store.list("") }, { try store.remove("a") }, { try write("a") }, read]
        #expect(calls.map { kindOfFailure($0) } == [kind, kind, kind, kind])
    }

    @Test func theContentOfAnObjectIsNoError() throws {
        server.willSend(.text("<Error/>", range: "0-7/8"))
        #expect(try read() == "<Error/>")
    }

    @Test(arguments: [5, 4])
    func aCompletionWhoseResponseWasLostCountsOnlyIfTheObjectIsWhole(size: Int) {
        server.willSend(begun, .text(), .text(), .text(status: 504), .failure(404, "NoSuchUpload"))
        server.willSend(.text("a", range: "0-0/\(size)"))
        #expect(((try? write("abcde")) != nil) == (size == 5))
    }

    @Test func aRepeatedPutMayFindItsOwnObjectLocked() throws {
        server.willSend(.text(status: 504), .failure(409, "ObjectLockedByBucketPolicy"), .text("a", range: "0-0/3"))
        try write("abc")
    }

    @Test(arguments: [206, 200])
    func rangesAreJoinedAlsoWithTheStatusOfRclone(status: Int) throws {
        server.willSend(.text("abcd", status: status, range: "0-3/8"), .text("efgh", status: status, range: "4-7/8"))
        #expect(try read() == "abcdefgh")
    }

    @Test func aServerMayShortenARangeOrIgnoreItOrNotNameIt() throws {
        server.willSend(.text("ab", status: 206, range: "0-1/5"), .text("cde", status: 206, range: "2-4/5"))
        #expect(try read() == "abcde")
        server.willSend(.text("abcde"))
        #expect(try read() == "abcde")
        server.willSend(.text("abcd", status: 206), .text(status: 416))
        #expect(try read() == "abcd")
    }

    @Test(arguments: [
        AWSClient.Response.text("abcd", range: "0-3/8"), .text("ef", range: "4-7/8"), .text("abcdefgh"),
        .text(status: 416),
    ])
    func aWrongRangeIsNeverTakenForTheObject(second: AWSClient.Response) {
        server.willSend(.text("abcd", range: "0-3/8"), second)
        #expect(kindOfFailure(read) == .unavailable)
    }

    @Test(arguments: ["", "bytes */5", "bytes 3-2/5", "bytes 0-5/5", "bytes 0-9223372036854775807/*"])
    func aMalformedRangeIsIgnored(text: String) { #expect(ContentRange(text) == nil) }

    @Test(arguments: [
        (AWSClient.Response.failure(404, "NoSuchKey"), ArchiveError.Kind.missing),
        (.failure(404, "NoSuchBucket"), .other),
        (.text("404 page not found", status: 404), .unavailable),
        (.failure(503, "SlowDown"), .unavailable),
        (.failure(400, "RequestTimeout"), .unavailable),
        (.text(status: 429), .unavailable),
        (.failure(501, "NotImplemented"), .other),
        (.failure(403, "AccessDenied"), .other),
    ])
    func aFailedReadSaysWhetherARetryCanHelp(response: AWSClient.Response, kind: ArchiveError.Kind) {
        server.willSend(response, times: AWSClient.maxAttempts)
        #expect(kindOfFailure(read) == kind)
    }

    @Test func aDirectoryTellsAnOutageFromOtherFailuresToo() {
        let errors = [ETIMEDOUT, EACCES].map { DirectoryStore.classified(DiskError(.read, path: "a", .system($0))) }
        #expect(errors.map { ($0 as? ArchiveError)?.kind } == [.unavailable, nil])
    }

    @Test(arguments: [
        (AWSClient.Response.failure(409, "ObjectLockedByBucketPolicy"), ArchiveError.Kind.locked),
        (.failure(403, "AccessDenied", "Access Denied because object protected by object lock."), .locked),
        (.failure(400, "InvalidRequest", "Object is WORM protected and cannot be overwritten"), .locked),
        (.failure(403, "AccessDenied", "Access Denied"), .other),
        (.failure(403, "AccessDenied", "not authorized on resource arn:aws:s3:::object-lock/a"), .other),
    ])
    func aLockIsToldFromAMissingPermission(response: AWSClient.Response, kind: ArchiveError.Kind) {
        server.willSend(response)
        #expect(kindOfFailure { try server.store().remove("object") } == kind)
    }

    @Test func anObjectThatIsGoneCanBeRemoved() throws {
        server.willSend(.failure(404, "NoSuchKey"))
        try server.store().remove("object")
    }
}
