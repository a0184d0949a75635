import Moonraft
import MoonraftCommandKit

package let doctorCommands = ModuleCommands(topLevel: [DoctorCommand.self, TopCommand.self])

extension Method {
    static let emergencyDiagnose = Method(
        "Inspection/EmergencyDiagnose", .read, in: "moonraftpb", needsLeader: false
    )
    .with { $0.needsToken = false }
}
