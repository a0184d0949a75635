// Alarms and the cluster version.

import MoonraftBase
import MoonraftFormats
import MoonraftMVCC
import MoonraftWire

extension StateMachine {
    /// Active alarms, sorted by member and type.
    package var alarms: [Alarm] { alarmSet.all }

    /// Applies an AlarmRequest. As in etcd, activating NONE and clearing an inactive
    /// alarm return an empty list. An unknown action and activating an unknown alarm are `malformed`; etcd has no
    /// check for these.
    func applyAlarm(_ body: UnsafeRawBufferPointer, _ origin: Command.Origin) throws(ApplyError) -> ApplyResult {
        let request: Etcdserverpb_AlarmRequest = try decodeProto(body)
        let member = MemberID(request.memberID)
        let type = AlarmType(request.alarm).flatMap { origin == .core || $0 == $0.onTheWire ? $0 : nil }

        var listed: [Alarm] = []
        var effect = ApplyEffect.none
        switch request.action {
        case .UNRECOGNIZED: throw .malformed
        case .get:
            listed = request.alarm == .none ? alarmSet.all : alarmSet.all.filter { $0.type.onTheWire == type }
        case .activate:
            guard let type else {
                if request.alarm == .none { break }
                throw .malformed
            }
            let alarm = Alarm(member: member, type: type)
            if !alarmSet.contains(alarm), alarmSet.all.count >= configuration.maxAlarms {
                throw .tooManyAlarms
            }
            if alarmSet.insert(alarm) {
                persistence.alarms.insert(alarm)
                effect = .alarmChanged(member: member, type: type, active: true)
            }
            listed = [alarm]
        case .deactivate:
            listed = alarmSet.all.filter { $0.member == member && ($0.type == type || $0.type.onTheWire == type) }
            for alarm in listed where alarmSet.remove(alarm) {
                persistence.alarms.insert(alarm)
                effect = .alarmChanged(member: member, type: alarm.type, active: false)
            }
        }
        let response = Etcdserverpb_AlarmResponse.with { $0.alarms = Alarm.onTheWire(listed).map(\.proto) }
        return ApplyResult(revision: store.currentRevision, body: response.encoded, effect: effect)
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

// Raises the feature level (FeatureLevel.swift).

extension StateMachine {
    /// A level never falls, so an entry for the present level or a lower one changes nothing.
    func applyRaiseFeatureLevel(_ body: UnsafeRawBufferPointer) throws(ApplyError) -> ApplyResult {
        let level = FeatureLevel(number: (try decodeProto(body) as Format_RaiseFeatureLevel).level)
        guard level <= configuration.supportedFeatureLevel else {
            return ApplyResult(revision: store.currentRevision, effect: .featureLevelUnsupported(level))
        }
        guard level > featureLevel else { return ApplyResult(revision: store.currentRevision) }
        if featureLevel < .oldest, level >= .oldest { alignAfterMigration() }
        featureLevel = level
        return ApplyResult(revision: store.currentRevision, effect: .featureLevelRaised)
    }

    /// Members stop at different entries before a migration. So one has applied an entry with the old release and another with
    /// this one, and they have not noted it quite alike. From the end of the old level on, their states must be equal.
    private func alignAfterMigration() {
        auth.forgetCreations()
        plugins.storeAgain()
    }
}

extension Command {
    package static func raiseFeatureLevel(to level: FeatureLevel) -> [UInt8] {
        let request = Format_RaiseFeatureLevel.with { $0.level = level.number }
        return encode(kind: .raiseFeatureLevel, origin: .core, body: request.encoded)
    }
}
