import MoonraftCommandKit

package let signOnCommands = ModuleCommands(auth: [CanICommand.self, WhoAmICommand.self])
