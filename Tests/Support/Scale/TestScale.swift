import Glibc

/// Chooses how much a randomised or exhaustive test does: its number of seeds, rounds or sizes.
///
/// `make test-long` selects the long runs with `MOONRAFT_LONG_TESTS=1`.
package func scaled<Amount>(_ quick: Amount, long: Amount) -> Amount {
    isLongRun ? long : quick
}

private let isLongRun = getenv("MOONRAFT_LONG_TESTS").map { String(cString: $0) } == "1"
