extension Array {
    /// Removes and returns the elements that satisfy the condition. Both parts keep their order.
    mutating func takeAll(where condition: (Element) -> Bool) -> [Element] {
        let taken = filter(condition)
        if !taken.isEmpty { removeAll(where: condition) }
        return taken
    }
}
