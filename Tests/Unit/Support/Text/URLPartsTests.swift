// Property: every form of address that etcd takes is split as Go splits it, and the rest of a URL stays as written.

import MoonraftText
import Testing

@Suite struct URLPartsTests {
    @Test(arguments: [
        ("a:1", "a", 1), (":2379", "", 2379), ("Node_1.test:0", "Node_1.test", 0), ("[::]:65535", "::", 65535),
        ("[fe80::1%25eth0]:1", "fe80::1%eth0", 1), ("[fe80::1%eth0]:1", "fe80::1%eth0", 1),
        ("xn--bcher-kva.test:1", "xn--bcher-kva.test", 1),
    ])
    func hostsAndPorts(_ text: String, _ host: String, _ port: Int) {
        let authority = URLParts("http://\(text)/x").authority
        #expect(authority?.host == host && authority?.port == port && authority?.hasUser == false)
    }

    @Test(arguments: ["a:", "a:x", "a:-1", "a:65536", "a:99999999999999999999", "::1:5", "[::1:5", "[]:1", "a b:1"])
    func malformedAuthorities(_ text: String) { #expect(URLParts("http://" + text).authority == nil) }

    @Test func theRestStaysAsWritten() {
        #expect(URLParts("https://h/a%2Fb?ids[]=1&token=x%2By#part").tail == "/a%2Fb?ids[]=1&token=x%2By#part")
        #expect(URLParts("unix://node:a.sock").socketPath == "node:a.sock")
        #expect(URLParts("unix:///run/a b").socketPath == "/run/a b" && URLParts("unix:run/s").socketPath == "run/s")
        #expect(URLParts("http:a:1").authority == nil && URLParts("http").scheme == "")
    }
}
