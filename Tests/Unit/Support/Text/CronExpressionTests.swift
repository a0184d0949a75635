import MoonraftText
import Testing

@Suite struct CronExpressionTests {
    @Test(arguments: [
        ("@midnight", "0 0 * * *"), ("@annually", "0 0 1 1 *"), ("0 0 * * sat-sun", "0 0 * * 6,7"),
        ("0 0 * * 5-0", "0 0 * * 5,6,7"), ("0 0 * * MON-SUN/2", "0 0 * * 1,3,5,7"), ("0 0 * * sun-sun", "0 0 * * 0"),
    ])
    func twoSpellingsMeanTheSame(text: String, plain: String) throws {
        #expect(try CronExpression(text) == CronExpression(plain))
    }

    @Test(arguments: ["@reboot", "0 0 * * sat-mon", "5-0 * * * *", "0 5-0 * * *"])
    func aStartAndRangesThatRunBackwardsAreRejected(text: String) {
        #expect(throws: CronExpression.Malformed.self) { try CronExpression(text) }
    }
}
