/// Moves an object that is confined to one thread to another thread.
///
/// Unchecked: the sender does not use the object after it has passed this on, and there is one receiver.
package struct UnsafeTransfer<Value>: @unchecked Sendable {
    package let value: Value

    package init(_ value: Value) { self.value = value }
}
