// Alarms and the cluster version.

import MoonraftKVCodec
import MoonraftMVCC

extension StateMachine {
    /// Active alarms, sorted by member and type.
    package var alarms: [Alarm] { alarmSet.all }

    /// Applies AlarmRequest {1 action, 2 memberID, 3 alarm}. As in etcd, activating NONE and clearing an inactive
    /// alarm return an empty list. An unknown action and activating an unknown alarm are `malformed`; etcd has no
    /// check for these.
    func applyAlarm(_ body: UnsafeRawBufferPointer, _ origin: Command.Origin) throws(ApplyError) -> ApplyResult {
        let fields = try NumberFields(body)
        guard let action = AlarmAction(rawValue: Int32(truncatingIfNeeded: fields[1])) else {
            throw .malformed
        }
        let member = UInt64(bitPattern: fields[2])
        let number = Int32(truncatingIfNeeded: fields[3])
        let type = AlarmType(rawValue: number).flatMap { origin == .core || $0 == $0.onTheWire ? $0 : nil }

        var listed: [Alarm] = []
        var effect = ApplyEffect.none
        switch action {
        case .get:
            listed = number == 0 ? alarmSet.all : alarmSet.all.filter { $0.type.onTheWire == type }
        case .activate:
            guard let type else {
                if number == 0 { break }
                throw .malformed
            }
            let alarm = Alarm(member: member, type: type)
            if !alarmSet.contains(alarm), alarmSet.all.count >= configuration.maximumAlarms {
                throw .tooManyAlarms
            }
            if alarmSet.insert(alarm) {
                persistence.alarms.insert(alarm)
                effect = .alarmChanged(member: member, type: type, active: true)
            }
            if type == .otherHistory { newestCommand = max(newestCommand, Command.Kind.beginHistory.rawValue) }
            listed = [alarm]
        case .deactivate:
            listed = alarmSet.all.filter { $0.member == member && $0.type.onTheWire == type }
            for alarm in listed where alarmSet.remove(alarm) {
                persistence.alarms.insert(alarm)
                effect = .alarmChanged(member: member, type: alarm.type, active: false)
            }
        }
        var response = ByteWriter(capacity: 0)
        for alarm in Alarm.onTheWire(listed) {
            response.nested(2) { alarm.encode(into: &$0) }
        }
        return ApplyResult(revision: store.currentRevision, body: response.bytes, effect: effect)
    }

    func applyClusterVersion(_ body: UnsafeRawBufferPointer) throws(ApplyError) -> ApplyResult {
        guard let version = Self.checkedVersion(body) else { throw .malformed }
        if version == clusterVersion { return ApplyResult(revision: store.currentRevision) }
        clusterVersion = version
        persistence.clusterVersion = true
        return ApplyResult(
            revision: store.currentRevision, effect: .clusterVersionChanged(version))
    }

    /// A version of three numbers with at most four digits each, such as "3.6.0"; nil for anything else.
    static func checkedVersion(_ bytes: UnsafeRawBufferPointer) -> String? {
        guard bytes.count <= 14, let text = String(validating: bytes, as: UTF8.self) else {
            return nil
        }
        let parts = text.utf8.split(
            separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
        let isNumber = { (part: Substring.UTF8View) in
            (1...4).contains(part.count)
                && part.allSatisfy { (UInt8(ascii: "0")...UInt8(ascii: "9")).contains($0) }
        }
        return parts.count == 3 && parts.allSatisfy(isNumber) ? text : nil
    }
}
