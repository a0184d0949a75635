import MoonraftBase
import MoonraftWire
import SwiftProtobuf

// Responses about alarms.

extension Etcdserverpb_AlarmResponse: Report {
    func simple(_ output: inout Output, _ style: OutputStyle) {
        for alarm in alarms { output.line(alarm.text) }
    }

    func fields(_ output: inout Output) {
        output.fields(header)
        for alarm in alarms {
            output.line("\"MemberID\" : \(alarm.memberID)")
            output.line("\"AlarmType\" : \(alarm.alarm.text)")
            output.line("")
        }
    }

    func json(_ style: OutputStyle) -> JSONOutput {
        var object = JSONObject(header: hasHeader ? header : nil)
        object.unlessEmpty(
            "alarms",
            alarms.map { alarm in
                var item = JSONObject()
                item.unlessZero("memberID", id: alarm.memberID)
                item.unlessZero("alarm", alarm.alarm.rawValue, alarm.alarm.text)
                return .object(item)
            })
        return .object(object)
    }
}

extension Etcdserverpb_AlarmMember {
    /// The message in protobuf's text format on one line, followed by a space.
    fileprivate var text: String {
        var text = memberID == 0 ? "" : "memberID:\(memberID) "
        if alarm != .none { text += "alarm:\(alarm.text) " }
        return text
    }
}

extension Etcdserverpb_AlarmType {
    var text: String {
        switch self {
        case .none: "NONE"
        case .nospace: "NOSPACE"
        case .corrupt: "CORRUPT"
        case .UNRECOGNIZED(let number): "\(number)"
        }
    }
}
