import CMoonraftTLS
import Glibc

/// A certificate that the node generates for itself, for `auto-tls`. Both parts are in PEM.
package struct SelfSignedCertificate: Sendable {
    package let certificate: [UInt8]
    package let key: [UInt8]

    package struct Failure: Error, CustomStringConvertible {
        package let description: String
    }

    /// - Parameters:
    ///   - hosts: the names and addresses it is valid for.
    ///   - seconds: how long it is valid.
    package init(hosts: [String], validFor seconds: Int64) throws(Failure) {
        var certificate: UnsafeMutablePointer<CChar>?
        var key: UnsafeMutablePointer<CChar>?
        var message = [CChar](repeating: 0, count: Int(CTLS_MESSAGE_BYTES))
        let result = withTexts(hosts) { names in
            message.withUnsafeMutableBufferPointer { message -> Int32 in
                guard let names = names.baseAddress, let message = message.baseAddress else { return -1 }
                return ctls_make_self_signed(names, hosts.count, seconds, &certificate, &key, message)
            }
        }
        defer {
            free(certificate)
            free(key)
        }
        guard result == 0, let certificate, let key else { throw Failure(description: String(nullTerminated: message)) }
        self.certificate = Array(String(cString: certificate).utf8)
        self.key = Array(String(cString: key).utf8)
    }
}
