import Testing

@testable import MoonraftProgress

struct ProgressMeterTests {
    private let start = ContinuousClock.now

    @Test func theLineSaysHowFarAndHowFast() {
        var meter = ProgressMeter("Saving", of: 1_000_000_000, at: start)
        #expect(meter.line(width: 79) == "Saving  [>                             ]  0 %  0 B of 1.0 GB  0 s")
        meter.move(to: 500_000_000, at: start + .seconds(5))
        #expect(
            meter.line(width: 99)
                == "Saving  [===============>              ]  50 %  500 MB of 1.0 GB  100 MB/s  5 s left")
        meter.move(to: 1_000_000_000, at: start + .seconds(10))
        #expect(meter.line(width: 99).contains("[==============================]  100 %"))
    }

    @Test func aNarrowTerminalGetsWhatFits() {
        var meter = ProgressMeter("Saving", of: 1_000_000_000, at: start)
        meter.move(to: 500_000_000, at: start + .seconds(5))
        for width in 0...99 { #expect(meter.line(width: width).count <= width) }
        #expect(meter.line(width: 13) == "Saving  50 %")
    }

    @Test func theRateIsThatOfTheLastSeconds() {
        var meter = ProgressMeter("Moving", in: .count("records"), of: 100_000, at: start)
        for second in 1...20 { meter.move(to: UInt64(second) * 1000, at: start + .seconds(second)) }
        // Four times as fast from here on.
        for second in 21...30 { meter.move(to: 20_000 + UInt64(second - 20) * 4000, at: start + .seconds(second)) }
        #expect(meter.rate == 4000)
        #expect(meter.left == .seconds(10))
        #expect(meter.line(width: 99).hasSuffix("60 %  60000 of 100000 records  4000/s  10 s left"))
        // Nothing has moved for long.
        for second in 31...45 { meter.move(to: 60_000, at: start + .seconds(second)) }
        #expect(meter.rate == nil && meter.left == nil)
    }

    @Test func withoutATotalItReportsTheTime() {
        var meter = ProgressMeter("Rebuilding", at: start)
        meter.move(to: 0, at: start + .seconds(75))
        #expect(meter.line(width: 79) == "Rebuilding  75 s")
    }

    @Test func sizes() {
        for (bytes, text) in [
            (0, "0 B"), (999, "999 B"), (1000, "1.0 kB"), (28672, "29 kB"), (9949, "9.9 kB"), (9950, "10 kB"),
            (2_050_000, "2.1 MB"), (1_000_000_000, "1.0 GB"), (20480, "20 kB"),
        ] { #expect(ByteSize.text(UInt64(bytes)) == text) }
        #expect(ByteSize.text(.max) == "18 EB")
    }
}
