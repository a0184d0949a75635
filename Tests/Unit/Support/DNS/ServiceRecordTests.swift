import MoonraftDNS
import Testing

@Suite struct ServiceRecordTests {
    @Test func recordsComeInTheOrderOfPreference() {
        func name(_ text: String) -> [UInt8] {
            text.split(separator: ".").flatMap { [UInt8($0.utf8.count)] + Array($0.utf8) } + [0]
        }
        func record(_ priority: UInt8, _ weight: UInt8, _ port: UInt16, _ target: [UInt8]) -> [UInt8] {
            let data = [0, priority, 0, weight, UInt8(port >> 8), UInt8(port & 0xFF)] + target
            // The name of the question, type SRV, class IN, a minute.
            return [0xC0, 12, 0, 33, 0, 1, 0, 0, 0, 60, 0, UInt8(data.count)] + data
        }
        let question = name("_etcd-client._tcp.test") + [0, 33, 0, 1]
        // "test" stands at the end of the question.
        let inTest: [UInt8] = [0xC0, 12 + UInt8(question.count) - 4 - 6]
        let response =
            [0, 1, 0x81, 0x80, 0, 1, 0, 3, 0, 0, 0, 0] + question + record(2, 0, 2379, name("c.test"))
            + record(1, 10, 2379, [1, 0x61] + inTest) + record(1, 20, 2381, [1, 0x62] + inTest)
        #expect(
            ServiceRecord.parse(response).map { "\($0.host):\($0.port)" } == [
                "b.test:2381", "a.test:2379", "c.test:2379",
            ])
        for length in response.indices { #expect(ServiceRecord.parse(Array(response[..<length])).isEmpty) }
    }
}
