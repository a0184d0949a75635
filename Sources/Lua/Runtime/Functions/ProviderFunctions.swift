import CMoonraftLua
import MoonraftBase
import MoonraftPluginSinks
import MoonraftText

/// `provider.get` and `provider.post`
enum ProviderFunctions {
    private static let maxTargetBytes = 8 << 10
    private static let maxRequestBytes = 4 << 20
    /// Further calls of one hook are missing from its audit record.
    private static let maxRecordedCalls = 16

    static func ask(_ method: ProviderRequest.Method, _ call: HostCall, _ context: VMContext) throws(HostError) {
        let name = try call.string(0, "name")
        guard let provider = context.plugin.providers.first(where: { $0.name == name })?.provider else {
            throw HostError("the manifest does not list \"\(name.cut(to: 64))\" in providers")
        }
        let request = try request(method, call, context)
        call.charge(100 + request.byteCount / 16)
        let scope = context.scope
        guard let (result, isCached) = try result(of: request, provider, scope) else {
            scope.notes.waitsForProvider = true
            return moonraft_vm_stop(call.vm)
        }
        if scope.notes.providerCalls.count < maxRecordedCalls {
            scope.notes.providerCalls.append(
                DecisionRecord.Call(
                    provider: name, method: method, path: scope.notes.hasSeenSecret ? nil : request.path,
                    status: result.map(\.status), isCached: isCached))
        }
        switch result {
        case .success(let response):
            scope.notes.responsesExpire = min(scope.notes.responsesExpire ?? response.expiry, response.expiry)
            call.charge(response.document.count / 8)
            call.push(encoded: response.document)
            call.push(Int64(response.status))
        case .failure(let failure):
            scope.notes.hasProviderFailed = true
            throw scope.refuse("no response from the provider \(name)", detail: failure.description)
        }
    }

    /// Nil if the hook must wait. Where nothing can wait, as in a scan of all keys, no call begins.
    private static func result(
        of request: ProviderRequest, _ provider: any Provider, _ scope: HookScope
    ) throws(HostError) -> (ProviderResult, isCached: Bool)? {
        let isAnonymous = scope.isAuthenticating || scope.identity.source == .none
        var call = scope.state.providerCalls?.earlierCall(request, of: provider)
        if call == nil {
            if let cached = provider.cachedResult(of: request, isAnonymous: isAnonymous) { return (cached, true) }
            do {
                call = try scope.state.providerCalls?.begin(
                    request, of: provider, isAnonymous: isAnonymous, mayDiffer: scope.notes.hasRead)
            } catch {
                throw scope.refuse(error.message)
            }
        }
        guard let call else { return nil }
        if let result = call.result { return (result, false) }
        scope.state.providerCalls?.wait(for: call)
        return nil
    }

    // MARK: Arguments

    private static func request(
        _ method: ProviderRequest.Method, _ call: HostCall, _ context: VMContext
    ) throws(HostError) -> ProviderRequest {
        var request = ProviderRequest(path: try encodedPath(call.any(1)))
        request.method = method
        if method == .post, !call.isNil(2) {
            guard call.isString(2) else { throw HostError("body must be a string; json.encode makes one of a table") }
            request.body = try call.array(2, "body")
        }
        let position = method == .post ? 3 : 2
        if !call.isNil(position) { try read(options: call.any(position), into: &request, context) }
        guard request.path.utf8.count + request.query.utf8.count <= maxTargetBytes else {
            throw HostError("path and query have more than \(maxTargetBytes >> 10) KiB")
        }
        guard request.byteCount <= maxRequestBytes else {
            throw HostError("the call has more than \(maxRequestBytes >> 20) MiB")
        }
        return request
    }

    /// Paths are often made of what a client has sent. So no character has a special meaning, and none leads upwards.
    private static func encodedPath(_ path: LuaValue) throws(HostError) -> String {
        let slash = UInt8(ascii: "/")
        var segments: [ArraySlice<UInt8>] = []
        if let text = path.bytes, text.first ?? slash == slash {
            if text.contains(UInt8(ascii: "?")) { throw HostError("path must not contain \"?\"; use the option query") }
            segments = text.isEmpty ? [] : text.dropFirst().split(separator: slash, omittingEmptySubsequences: false)
        } else if let items = path.items, items.allSatisfy({ $0.bytes != nil }) {
            segments = items.compactMap { $0.bytes?[...] }
            if segments.contains(where: \.isEmpty) { throw HostError("path must not have an empty segment") }
        } else if path != .null {
            throw HostError("path must begin with a slash, or be an array of strings")
        }
        var encoded: [UInt8] = []
        for segment in segments {
            // Some servers decode a slash before they resolve the dots.
            let leadsUpwards = segment.split { $0 == slash || $0 == UInt8(ascii: "\\") }.contains { part in
                part.count <= 2 && part.allSatisfy { $0 == UInt8(ascii: ".") }
            }
            if leadsUpwards { throw HostError("path must not have the segments \".\" and \"..\"") }
            encoded.append(slash)
            encoded += Percent.encodeComponent(bytes: segment)
        }
        return String(decoding: encoded, as: UTF8.self)
    }

    private static func read(options: LuaValue, into request: inout ProviderRequest, _ context: VMContext)
        throws(HostError)
    {
        guard let pairs = options.pairs else { throw HostError("options must be a table") }
        var token: [UInt8]?
        for pair in pairs {
            switch pair.key.string {
            case "headers": break
            case "bearer": token = try context.secretOrBytes(pair.value, "bearer")
            case "query": request.query = String(decoding: try encodedFields(pair, context), as: UTF8.self)
            case "form":
                guard request.method == .post, request.body.isEmpty else {
                    throw HostError("form takes the place of the body of provider.post")
                }
                request.body = try encodedFields(pair, context)
            case "text":
                guard let flag = pair.value.boolean else { throw HostError("text must be a boolean") }
                request.wantsText = flag
            default:
                throw HostError("unknown option \(pair.key.described); there are query, headers, bearer, form and text")
            }
        }
        request.headers = try context.providerHeaders(options["headers"], bearer: token)
        if options["form"] != nil, !request.hasHeader("content-type") {
            request.headers.append(HTTPHeader(name: "content-type", value: "application/x-www-form-urlencoded"))
            request.headers.sort { $0.name < $1.name }
        }
    }

    /// `a=1&b=2`. The fields are sorted, because Lua's order differs between VMs, and equal calls must be recognised.
    private static func encodedFields(_ option: LuaValue.Pair, _ context: VMContext) throws(HostError) -> [UInt8] {
        guard let pairs = option.value.pairs else { throw HostError("\(option.key.described) must be a table") }
        var fields: [[UInt8]] = []
        for pair in pairs {
            let isScalar = pair.value.number != nil || pair.value.boolean != nil
            let value =
                isScalar ? Array(pair.value.described.utf8) : try context.secretOrBytes(pair.value, pair.key.described)
            fields.append(
                Percent.encodeComponent(bytes: Array(pair.key.described.utf8)[...]) + [UInt8(ascii: "=")]
                    + Percent.encodeComponent(bytes: value[...]))
        }
        return Array(fields.sorted { $0.lexicographicallyPrecedes($1) }.joined(separator: [UInt8(ascii: "&")]))
    }
}
