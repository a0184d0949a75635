import CMoonraftLua

/// One call of a host function: its arguments, and the results that it pushes.
///
/// The bytes of the arguments belong to the VM and are valid only during the call.
package struct HostCall {
    package let vm: OpaquePointer
    let arguments: UnsafePointer<moonraft_value>?
    package let count: Int

    package init(vm: OpaquePointer, arguments: UnsafePointer<moonraft_value>?, count: Int) {
        self.vm = vm
        self.arguments = arguments
        self.count = count
    }

    private func value(_ index: Int) -> moonraft_value? {
        guard index < count, let arguments else { return nil }
        return arguments[index]
    }

    private func wrong(_ name: String, _ expected: String) -> HostError { HostError("\(name) must be \(expected)") }

    // MARK: - Arguments

    package func isNil(_ index: Int) -> Bool {
        guard let value = value(index) else { return true }
        return value.type == MOONRAFT_NIL.int32
    }

    func isString(_ index: Int) -> Bool { value(index)?.type == MOONRAFT_STRING.int32 }

    func isHandle(_ index: Int, _ kind: Int) -> Bool {
        guard let value = value(index) else { return false }
        return value.type == MOONRAFT_HANDLE.int32 && value.handle_kind == kind.int32
    }

    /// A string's bytes.
    package func bytes(_ index: Int, _ name: String) throws(HostError) -> UnsafeRawBufferPointer {
        guard let value = value(index), value.type == MOONRAFT_STRING.int32 else { throw wrong(name, "a string") }
        return UnsafeRawBufferPointer(start: value.bytes, count: value.count)
    }

    package func array(_ index: Int, _ name: String) throws(HostError) -> [UInt8] { Array(try bytes(index, name)) }

    package func string(_ index: Int, _ name: String) throws(HostError) -> String {
        String(decoding: try bytes(index, name), as: UTF8.self)
    }

    package func integer(_ index: Int, _ name: String) throws(HostError) -> Int64 {
        guard let value = value(index) else { throw wrong(name, "an integer") }
        if value.type == MOONRAFT_INTEGER.int32 { return value.integer }
        guard value.type == MOONRAFT_NUMBER.int32, let whole = Int64(exactly: value.number) else {
            throw wrong(name, "an integer")
        }
        return whole
    }

    package func number(_ index: Int, _ name: String) throws(HostError) -> Double {
        guard let value = value(index), value.type == MOONRAFT_INTEGER.int32 || value.type == MOONRAFT_NUMBER.int32
        else { throw wrong(name, "a number") }
        return value.number
    }

    /// A string, number or boolean as text.
    package func label(_ index: Int, _ name: String) throws(HostError) -> String {
        let value = self.any(index)
        switch value {
        case .string, .integer, .number, .boolean: return value.described
        default: throw wrong(name, "a string")
        }
    }

    /// The number of a handle of this kind.
    func handle(_ index: Int, _ kind: Int, _ name: String) throws(HostError) -> Int {
        guard let value = value(index), value.type == MOONRAFT_HANDLE.int32, value.handle_kind == kind.int32 else {
            throw wrong(name, "of its kind; call methods with a colon")
        }
        return Int(value.integer)
    }

    /// The encoded form of a table; empty for other values.
    func encoded(_ index: Int) -> UnsafeRawBufferPointer {
        guard let value = value(index), value.type == MOONRAFT_MAP.int32 || value.type == MOONRAFT_ARRAY.int32 else {
            return UnsafeRawBufferPointer(start: nil, count: 0)
        }
        return UnsafeRawBufferPointer(start: value.bytes, count: value.count)
    }

    /// Any value; tables are decoded.
    package func any(_ index: Int) -> LuaValue {
        guard let value = value(index) else { return .null }
        switch value.type {
        case MOONRAFT_FALSE.int32: return .boolean(false)
        case MOONRAFT_TRUE.int32: return .boolean(true)
        case MOONRAFT_INTEGER.int32: return .integer(value.integer)
        case MOONRAFT_NUMBER.int32: return .number(value.number)
        case MOONRAFT_STRING.int32: return .string(Array(UnsafeBufferPointer(start: value.bytes, count: value.count)))
        case MOONRAFT_MAP.int32, MOONRAFT_ARRAY.int32:
            return LuaDecoder.decode(UnsafeRawBufferPointer(start: value.bytes, count: value.count))
        case MOONRAFT_HANDLE.int32:
            return .handle(kind: value.handle_kind, number: Int32(truncatingIfNeeded: value.integer))
        case MOONRAFT_NULL.int32: return .jsonNull
        default: return .null
        }
    }

    // MARK: - Results

    func pushNil() { moonraft_vm_return_nil(vm) }
    package func push(_ value: Bool) { moonraft_vm_return_boolean(vm, value ? 1 : 0) }
    package func push(_ value: Int64) { moonraft_vm_return_integer(vm, value) }
    package func push(_ value: Double) { moonraft_vm_return_number(vm, value) }

    package func push(_ text: String) {
        var text = text
        text.withUTF8 { moonraft_vm_return_string(vm, $0.baseAddress, $0.count) }
    }

    package func push(_ bytes: UnsafeRawBufferPointer) {
        let bytes = bytes.bindMemory(to: UInt8.self)
        moonraft_vm_return_string(vm, bytes.baseAddress, bytes.count)
    }

    package func push(_ value: LuaValue) { push(encoded: LuaEncoder.encode(value)) }

    func push(_ pair: PluginKeyValue, withValue: Bool) {
        let numbers = moonraft_pair(
            create_revision: pair.createRevision, mod_revision: pair.modRevision, version: pair.version,
            lease: pair.lease, key_count: UInt32(pair.key.count), value_count: withValue ? UInt32(pair.value.count) : 0,
            has_value: withValue ? 1 : 0, is_pending: pair.isPending ? 1 : 0)
        moonraft_vm_return_pair(vm, numbers, pair.key, pair.value)
    }

    /// Pushes one array of the values that `pushItems` pushes.
    func pushArray(_ pushItems: () -> Void) {
        var tag = UInt8(MOONRAFT_ARRAY)
        moonraft_vm_return_encoded(vm, &tag, 1)
        pushItems()
        tag = UInt8(MOONRAFT_END)
        moonraft_vm_return_encoded(vm, &tag, 1)
    }

    func push(encoded: [UInt8]) {
        encoded.withUnsafeBufferPointer { moonraft_vm_return_encoded(vm, $0.baseAddress, $0.count) }
    }

    /// Charges work to the script's budget, in instructions.
    func charge(_ instructions: Int) { moonraft_vm_charge(vm, UInt64(clamping: instructions)) }

    /// Ends the script's call when the function returns.
    func stop() { moonraft_vm_stop(vm) }

    /// Runs the function behind the call.
    ///
    /// - Returns: the status that C expects: 0, or 1 with an error message.
    package func run(_ body: (HostCall) throws(HostError) -> Void) -> Int32 {
        do {
            try body(self)
            return 0
        } catch {
            var message = error.message
            message.withUTF8 { moonraft_vm_set_error(vm, $0.baseAddress, $0.count) }
            return 1
        }
    }
}
