/// A whole number in JSON's notation, which includes `1.0` and `1e3`.
struct DecimalInteger {
    private let isNegative: Bool
    private let magnitude: UInt64

    /// Nil if the text is no number, has a fraction, or does not fit 64 bits.
    init?(_ text: UnsafeRawBufferPointer) {
        var rest = text[...]
        isNegative = rest.first == UInt8(ascii: "-")
        if isNegative { rest = rest.dropFirst() }
        guard let first = rest.first, first &- 0x30 < 10 else { return nil }
        var value: UInt64 = 0
        /// Digits after the point that `value` contains.
        var places = 0
        /// Zeros that follow the digits of `value`; they count only if another digit follows.
        var zeros = 0
        var isFraction = false
        while let byte = rest.first {
            if byte == UInt8(ascii: ".") && !isFraction {
                isFraction = true
            } else if byte == 0x30 {
                zeros += 1
                if isFraction { places += 1 }
            } else if byte &- 0x30 < 10 {
                guard let scaled = Self.scale(value, by: zeros + 1) else { return nil }
                let (sum, overflow) = scaled.addingReportingOverflow(UInt64(byte &- 0x30))
                guard !overflow else { return nil }
                value = sum
                zeros = 0
                if isFraction { places += 1 }
            } else {
                break
            }
            rest = rest.dropFirst()
        }
        var exponent = 0
        if let mark = rest.first {
            guard mark | 0x20 == UInt8(ascii: "e") else { return nil }
            rest = rest.dropFirst()
            let isSmall = rest.first == UInt8(ascii: "-")
            if isSmall || rest.first == UInt8(ascii: "+") { rest = rest.dropFirst() }
            guard !rest.isEmpty else { return nil }
            for byte in rest {
                guard byte &- 0x30 < 10 else { return nil }
                exponent = min(exponent * 10 + Int(byte &- 0x30), 10_000_000)
            }
            if isSmall { exponent = -exponent }
        }
        let power = zeros - places + exponent
        guard value == 0 || power >= 0, let magnitude = Self.scale(value, by: max(0, power)) else { return nil }
        self.magnitude = magnitude
    }

    private static func scale(_ value: UInt64, by power: Int) -> UInt64? {
        if value == 0 { return 0 }
        var value = value
        for _ in 0..<min(power, 20) {
            let (product, overflow) = value.multipliedReportingOverflow(by: 10)
            if overflow { return nil }
            value = product
        }
        return power > 20 ? nil : value
    }

    /// The number as the 64 bits of a varint; nil if it does not fit the type.
    func bits(_ kind: MessageSchema.Kind) -> UInt64? {
        switch kind {
        case .uint64: return isNegative && magnitude != 0 ? nil : magnitude
        case .uint32: return (isNegative && magnitude != 0) || magnitude > UInt32.max ? nil : magnitude
        default:
            if isNegative { return magnitude <= 1 << 63 ? 0 &- magnitude : nil }
            return magnitude < 1 << 63 ? magnitude : nil
        }
    }
}
