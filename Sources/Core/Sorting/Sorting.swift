// One compiled copy of the standard library's sort, for short lists.
//
// The optimiser compiles `sorted` again for each type of element and each order, which slows down the build. The
// functions here are not inlinable, so all callers share their code. They are far slower: 100 numbers take 115 µs
// instead of 1.4. Use `sorted` where a list can be long or a frequent request waits for it.

extension Sequence {
    /// The elements in the given order, exactly as from `sorted(by:)`. Equal elements keep their order.
    @inline(never)
    package func ordered(by precedes: (Element, Element) -> Bool) -> [Element] { sorted(by: precedes) }
}

extension Sequence where Element: Comparable {
    /// The elements in ascending order, exactly as from `sorted()`.
    @inline(never)
    package func ordered() -> [Element] { sorted() }
}
