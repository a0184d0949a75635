// What comes back from an archive of backups: the names of objects, their encryption, and frames of changes.

import CMoonraftZstd
import MoonraftRaftCore
import MoonraftText

@testable import MoonraftArchive
@testable import MoonraftCryptography

func archiveHarnesses() throws -> [Harness] {
    let identity = AgeIdentity()
    var encryptor = try accepted(AgeEncryptor(for: [AgeRecipient(of: identity)]))
    let encrypted = encryptor.update(bytes("plain")) + encryptor.finish()
    let frames = ChangeFrame.encode([Entry(index: 1, term: 1, data: [1, 2])], cluster: 1, runningHash: 2)
    let changes = message {
        $0.uint64(1, 1)
        $0.uint64(2, 1)
    }
    let names = """
        moonraft-1-20260131T120000Z-r5-2-3-i7-s0.db changes-1-20260131T120001Z-r6-2-3-i8-9-a.zst \
        changes-1-20260131T120005Z-r9-2-3-i12-14-b.zst.age moonraft-1-20260131T120004Z-r8-2-3-i13-s5-t9-kf.db.age
        """
    return [
        Harness("age file", seeds: [encrypted]) { input in
            var decryptor = AgeDecryptor(with: [identity])
            for part in parts(input) { _ = try decryptor.update(part) }
            _ = try decryptor.finish()
        },
        Harness("age keys", texts: ["age1qqqqqqqq", "# a\nAGE-SECRET-KEY-1QQQQQQQQ\n"]) { text in
            _ = (try? AgeRecipient(text), try? AgeIdentity.all(in: text))
        },
        Harness("frames", seeds: [frames + frames]) { input in
            var rest = input[...]
            while !rest.isEmpty { _ = try ChangeFrame(takingFrom: &rest) }
        },
        // Compressed here, so that changes of the message get past the checksum of zstd.
        Harness("message of a frame", seeds: [changes]) { input in
            var frame = [UInt8](repeating: 0, count: ZSTD_compressBound(input.count))
            let length = ZSTD_compress(&frame, frame.count, input, input.count, 1)
            var rest = frame.prefix(length)
            _ = try ChangeFrame(takingFrom: &rest)
        },
        Harness("names", texts: [names]) { text in
            let files = text.split(separator: " ").map(String.init)
            let timeline = Timeline(
                id: 2, bases: files.compactMap(BackupName.init), changes: files.compactMap(ChangesName.init))
            _ = (timeline.newest, timeline.endsWithoutBase, timeline.obsoleteChanges)
            _ = timeline.next(after: timeline.restorableIndex)
            try check(!timeline.windows.map(\.start).isEmpty)
        },
        Harness("response of S3", seeds: [bytes("<Error><Code>a</Code><Message>b &amp; c</Message></Error>")]) {
            let response = AWSClient.Response(status: 400, etag: "", body: $0)
            _ = response.problem
            try check(!response.elements.isEmpty)
        },
        Harness("range of a response", texts: ["bytes 0-9/10"]) { try accepted(ContentRange($0)) },
        Harness("credentials", texts: ["[default]\naws_access_key_id = a\naws_secret_access_key = b\n"]) {
            try accepted(AWSCredentials(profile: "default", in: $0))
        },
        Harness("restore point", texts: ["r12", "10m ago", "2026-01-31 10:30:15"]) {
            _ = try accepted(RestorePoint($0, now: 2e9)).description
        },
    ]
}
