---@meta
-- Types of the Moonraft plugin API, version 1, for editors. See docs/generated/functions.md.

---@class moonraft.hooks
---@field init? fun(conf: table): boolean?, string?
---@field shutdown? fun()
---@field authn? fun(cred: moonraft.cred, peer: moonraft.peer): moonraft.identity|false|nil, string?
---@field authz? fun(req: moonraft.req, id: moonraft.id): boolean?, string?
---@field admit_mutate? fun(req: moonraft.req, id: moonraft.id): boolean?, string?, moonraft.code?
---@field admit_validate? fun(req: moonraft.req, id: moonraft.id): boolean?, string?, moonraft.code?
---@field audit? fun(rec: moonraft.rec): boolean?, string?
---@field on_event? fun(batch: moonraft.event[]): boolean?, string?
---@field metrics_collect? fun()
---@field health? fun(): boolean?, string?
---@field procedures? table<string, fun(args: any, id: moonraft.id): any, string?, moonraft.procedure_code?>
---@field timers? table<string, fun(run: moonraft.run): string?>
---@field jobs? table<string, fun(run: moonraft.job_run): string?>

---@alias moonraft.code "invalid_argument"|"resource_exhausted"|"failed_precondition"
---@alias moonraft.procedure_code "invalid_argument"|"resource_exhausted"|"failed_precondition"|"not_found"|"already_exists"|"permission_denied"
---@alias moonraft.rpc "range"|"put"|"delete_range"|"txn"|"compact"|"watch"|"lease_grant"|"lease_revoke"|"lease_keep_alive"|"lease_time_to_live"|"lease_leases"|"alarm"|"status"|"defragment"|"hash"|"hash_kv"|"snapshot"|"move_leader"|"member_add"|"member_remove"|"member_update"|"member_list"|"member_promote"|"authenticate"|"auth_status"|"auth_enable"|"auth_disable"|"user_add"|"user_get"|"user_list"|"user_delete"|"user_change_password"|"user_grant_role"|"user_revoke_role"|"role_add"|"role_get"|"role_list"|"role_delete"|"role_grant_permission"|"role_revoke_permission"|"call"|"timer"|"job"|"lease_expire"|"import"|"dry_run"|"audit_search"|"plugin_upload"|"plugin_push"|"plugin_activate"|"plugin_rollback"|"plugin_deactivate"|"plugin_list"|"plugin_download"|"plugin_run"|"plugin_scan"|"plugin_eval"|"config_show"|"config_apply"|"holding_list"|"holding_end"|"sink_list"|"sink_test"|"sink_replay"|"plugin_reload"|"plugin_switch"|"summary"
---@alias moonraft.kind "put"|"range"|"delete_range"|"compare"|"watch"|"lease_key"
---@alias moonraft.identity {user: string, roles: string[]?, claims: table<string, any>?, expires: number?, cache: number?, session: string?, external: boolean?, bearer: boolean?, unprivileged: boolean?}
---@alias moonraft.plugin {id: string, name: string, version: string, member: string, vm: "request"|"worker"|"events"}
---@alias moonraft.change {key: string, old: moonraft.side?, new: moonraft.side?, author: moonraft.id, cause: "client"|"plugin"|"lease"|"unknown", revision: integer?, id: string?}
---@alias moonraft.side {value: string, json: any, lease: integer}
---@alias moonraft.kv {key: string, value: string, create_revision: integer, mod_revision: integer, version: integer, lease: integer}
---@alias moonraft.event {key: string?, value: string?, create_revision: integer?, mod_revision: integer?, version: integer?, lease: integer?, type: string, id: string, revision: integer, sub: integer, time: number, source: string, cause: string?, reason: string?, author: string?, user: string?, request_id: string?, fields: table?, old: {value: string?, lease: integer?, revision: integer?, compacted: boolean?}?}
---@alias moonraft.run {time: number, step: integer, cursor: string?, version: string?}
---@alias moonraft.job_run {time: number, step: integer, cursor: string?, version: string?, args: any, previous_version: string?, missed: {revision: integer, lease: integer}?}
---@alias moonraft.kubernetes_object {api_version: string, kind: string, name: string?, namespace: string?, uid: string?, labels: table<string, string>, annotations: table<string, string>, encoding: "protobuf"|"json"}
---@alias moonraft.read_options {tracked: boolean?, revision: integer?}
---@alias moonraft.range {key: string?, range_end: string?, prefix: string?, limit: integer?, keys_only: boolean?, tracked: boolean?, revision: integer?}
---@alias moonraft.condition {key: string?, range_end: string?, prefix: string?, exists: boolean?, value: string?, version: integer?, create_revision: integer?, mod_revision: integer?, lease: integer?, result: "="|"!="|">"|"<"|nil, max_keys: integer?, min_keys: integer?, oldest: string?, max_bytes: integer?, max_deleted: integer?, max_ttl: integer?}
---@alias moonraft.requirement moonraft.condition|{any: moonraft.condition[]?, text: string, code: moonraft.code?}
---@alias moonraft.order "create_revision"|"mod_revision"|"version"
---@alias moonraft.lease {ttl: integer, remaining: integer, key_count: integer, keys: string[]?, owner: string?}
---@alias moonraft.date {year: integer, month: integer, day: integer, hour: integer, min: integer, sec: integer, wday: integer, yday: integer, isdst: boolean, weekday: "monday"|"tuesday"|"wednesday"|"thursday"|"friday"|"saturday"|"sunday", offset: integer}
---@alias moonraft.protobuf_type "int32"|"int64"|"uint32"|"uint64"|"sint32"|"sint64"|"bool"|"enum"|"fixed32"|"sfixed32"|"float"|"fixed64"|"sfixed64"|"double"|"string"|"bytes"|"message"
---@alias moonraft.provider_options {query: table?, headers: table?, bearer: string|moonraft.secret|nil, form: table?, text: boolean?}
---@alias moonraft.jwt_options {issuer: string?, audience: string?, leeway: number?, require: string[]?, max_age: number?}
---@alias moonraft.file_options {path: string, max_bytes: integer?, max_age: number?, max_files: integer?, mode: string?, group: string?, sync: "always"|"batch"|"interval"|"never"?, chain: boolean?, chain_key: moonraft.secret?, sign_key: moonraft.secret?, checkpoint: number?}
---@alias moonraft.stdout_options {stdout: true, chain: boolean?, chain_key: moonraft.secret?}
---@alias moonraft.line_options {id: string?, type: string?, source: string?, subject: string?, time: number?, severity: string?}
---@alias moonraft.metric_rule {value: "operations"|"written_bytes"|"seconds", labels: ("prefix"|"kind"|"result"|"rpc"|"stage")[]?, prefixes: string[]?, except: moonraft.rpc[]?}
---@alias moonraft.format_record {id: string, time: string, microseconds: integer, json: string, event: string}
---@alias moonraft.response {status: integer, body: string}
---@alias moonraft.verdict "accepted"|"retry"|"rejected"|"abandoned"
---@alias moonraft.level "none"|"metadata"|"keys"|"keys+hash"|"full"
---@alias moonraft.record_rule {level: moonraft.level, rpcs: moonraft.rpc[]?, prefixes: string[]?, users: string[]?, roles: string[]?, denied: boolean?}
---@alias moonraft.record_options {level: moonraft.level?, rules: moonraft.record_rule[]?, hash_key: moonraft.secret?, key_hash: string[]?, extra: table?, max_bytes: integer?}
---@alias moonraft.decision {id: string, version: string, hook: string, verdict: string, text: string, us: integer}

---@class moonraft.keys

---@class moonraft.format
---@field encode fun(records: moonraft.format_record[]): string, table<string, string|moonraft.secret>?
---@field judge? fun(response: moonraft.response, records: moonraft.format_record[]): moonraft.verdict|moonraft.verdict[]|nil, string|table<integer, string>|nil

---@class moonraft.test
---@field plugin fun(options: table?): moonraft.plugin_under_test
---@field load_error fun(options: table?): string?
---@field keyset fun(keys: {kid: string, alg: string}[]): string
---@field jwt fun(options: {kid: string?, alg: string?, claims: table, header: table?}): string
---@field fixture fun(name: string): string
---@field golden fun(name: string, text: string)
---@field allowed fun(d: table, msg: string?)
---@field denied fun(d: table, code: string?, text: string?)
---@field equal fun(a: any, b: any, msg: string?)
---@field truthy fun(v: any, msg: string?)
---@field falsy fun(v: any, msg: string?)
---@field contains fun(s: string, part: string, msg: string?)
---@field matches fun(s: string, pattern: string, msg: string?)
---@field raises fun(fn: function, part: string?)
---@field fail fun(msg: string?)

---@class moonraft.plugin_under_test
---@field shutdown fun(self: self): table
---@field authn fun(self: self, cred: table, peer: table?): table
---@field authz fun(self: self, req: table, id: table?): table
---@field admit_mutate fun(self: self, req: table, id: table?): table
---@field admit_validate fun(self: self, req: table, id: table?): table
---@field audit fun(self: self, rec: table): table
---@field on_event fun(self: self, batch: table[]): table
---@field metrics_collect fun(self: self): table
---@field health fun(self: self): table
---@field metric fun(self: self, name: string, ...: string): number?, number?
---@field sink fun(self: self, path: string): string[]
---@field encode fun(self: self, name: string): string, table<string, string>
---@field judge fun(self: self, name: string, response: moonraft.response): moonraft.verdict[]?, table<integer, string>?
---@field stub fun(self: self, provider: string, path: string, body: any, status: integer?)
---@field calls fun(self: self, provider: string): {method: string, path: string, query: string, headers: table<string, string>, body: string}[]
---@field fail_sink fun(self: self, path: string, text: string?)
---@field logs fun(self: self): {level: string, message: string, fields: table<string, string>}[]
---@field write fun(self: self, req: table, id: table?): table
---@field call fun(self: self, name: string, args: any, id: table?): table
---@field timer fun(self: self, name: string): table
---@field job fun(self: self, name: string, args: any): table
---@field kv_get fun(self: self, key: string): string?
---@field kv_put fun(self: self, key: string, value: string, lease: integer?)
---@field kv_delete fun(self: self, key: string)
---@field advance fun(self: self, seconds: number, options?: {missed: boolean}): table[]

---The binding that runs.
---@type moonraft.plugin
plugin = {}

---The metrics that the manifest declares. Needs the capability `metrics`.
---@type table<string, moonraft.metric>
metric = {}

---@alias moonraft.webhook_options {url: string|moonraft.secret, format: moonraft.format|"cloudevents"?, source: string?, batch: integer?, gzip: boolean?, headers: table<string, string|moonraft.secret>?, secret: moonraft.secret?, timeout: number?, give_up: number?, max_bytes: integer?, ca: moonraft.file?, certificate: moonraft.file?, key: moonraft.file?, name: string?, chain: boolean?, chain_key: moonraft.secret?}
---@alias moonraft.syslog_options {syslog: string, facility: string?, severity: string?, program: string?, max_message: integer?, framing: string?, timeout: number?, give_up: number?, max_bytes: integer?, ca: moonraft.file?, certificate: moonraft.file?, key: moonraft.file?, name: string?, chain: boolean?, chain_key: moonraft.secret?}
---@alias moonraft.sink_options moonraft.file_options|moonraft.stdout_options|moonraft.webhook_options|moonraft.syslog_options

---@class loglib
log = {}

---Writes a line to the node's log.
---@param message string
---@param fields? table<string, any>
function log.debug(message, fields) end

---Writes a line to the node's log.
---@param message string
---@param fields? table<string, any>
function log.info(message, fields) end

---Writes a line to the node's log.
---@param message string
---@param fields? table<string, any>
function log.warn(message, fields) end

---Writes a line to the node's log.
---@param message string
---@param fields? table<string, any>
function log.error(message, fields) end

---@class rulelib
rule = {}

---Calls the function for each key that would change. It may reject.
---
---May be called at file scope and in init.
---@param prefix string
---@param fn fun(change: moonraft.change): boolean?, string?, moonraft.code?
function rule.validate(prefix, fn) end

---The same before validation. It may also edit the value and add writes.
---
---May be called at file scope and in init.
---@param prefix string
---@param fn fun(change: moonraft.change): boolean?, string?, moonraft.code?
function rule.mutate(prefix, fn) end

---Calls the function after each change, at least once in the cluster.
---
---May be called at file scope and in init.
---@param prefix string
---@param fn fun(change: moonraft.change): boolean?, string?, moonraft.code?
function rule.observe(prefix, fn) end

---What a plugin in one file may do, and its metrics and timers, with the keys of `plugin.toml`.
---
---May be called at file scope.
---@param declaration table
function declare(declaration) end

---Registers a test.
---@param name string
---@param fn fun(t: moonraft.test)
function test(name, fn) end

---@class hooklib
hook = {}

---The hook has nothing to do with this configuration, and is not called while the set is loaded.
---
---May be called in init.
---@param name "authz"|"admit_mutate"|"admit_validate"
function hook.skip(name) end

---Lets the member cache the hook's decisions to allow. The hook must not keep variables between calls, or use clocks or random numbers. Nothing is cached if it reads a value or `id.claims`, or calls a function such as `kv.get`. Use `op:within` and `op:touches` rather than `op.key`, so that one decision covers many keys.
---
---May be called in init.
---@param name "authz"|"admit_validate"
function hook.pure(name) end

---Makes `authz` as fast for a large lease as for a small one. List every prefix that it passes to `op:within` or `op:touches`. In place of the keys of a lease, it then gets the ranges between these prefixes that have any.
---
---May be called in init.
---@param prefixes string[]
function hook.lease_prefixes(prefixes) end

---`authn` also gets the SPIFFE id of a verified client certificate, if the call has no token. The identity expires with the certificate, and an id that no plugin recognizes is ignored.
---
---May be called in init.
function hook.certificates() end

---Writes the record with every writer of `sink:records`, and counts it; true, or false and the reason.
---
---May be called in audit.
---@param rec moonraft.rec
---@return boolean
---@return string?
function hook.records(rec) end

---Replaces `on_event`: sends each change to every sink for which `sink:changes` was called.
---
---May be called in on_event.
---@param batch moonraft.event[]
function hook.changes(batch) end

---Each event of a key that existed before also has `old`, for `on_event` and for `sink:changes`.
---
---May be called in init.
function hook.old_values() end

---Only the roles of the cluster restrict the `external` callers of authn, so authentication must be on.
---
---May be called in init.
function hook.cluster_roles() end

---Reports a mistake in the value of `config` with this key, such as `rules[1].users`.
---
---May be called in init.
---@param key string
---@param text string
function hook.mistake(key, text) end

---Reports a prefix that is written like a pattern, or a guarded one whose keys, or whose call, the binding does not select. True if it has secret keys.
---
---May be called in init.
---@param key string
---@param prefix string
---@param guarded? boolean|moonraft.rpc
---@return boolean
function hook.check_prefix(key, prefix, guarded) end

---Reports a Lua pattern that is malformed, or written like a regular expression.
---
---May be called in init.
---@param key string
---@param pattern string
function hook.check_pattern(key, pattern) end

---@class jsonlib
---@field null lightuserdata the null value
json = {}

---JSON text with sorted keys. An empty table becomes an object, unless `json.array` has marked it. A string that is not UTF-8 raises an error, unless `invalid` is `replace`. The text can have 4 MiB, or a quarter of the VM's memory if that is more.
---@param value any
---@param options? {invalid: "error"|"replace"}
---@return string
function json.encode(value, options) end

---The value; or nil, why the text cannot be read, and `limit` if it may be JSON nevertheless. Integers outside the signed 64-bit range become floats, but `encode` keeps their digits, and the text of each float that is still in its place.
---@param text string
---@return any
---@return string?
---@return "limit"?
function json.decode(text) end

---One field of a JSON text, or nil if there is none. It fails like `decode`, and is faster. But each call is charged for the whole text.
---@param text string
---@param path string|(string|integer)[]
---@return any
---@return string?
---@return "limit"?
function json.get(text, path) end

---The first and last occurrence of a field in any JSON text, with exact numbers; nil and why if it is not JSON. It also reads ambiguous texts. `type` is the JSON type, and all but arrays and objects have a `text`, which is the same for equal numbers.
---@param text string
---@param path string|(string|integer)[]
---@return {type: string, text: string?}[]?
---@return string?
function json.find(text, path) end

---Marks a table as a JSON array.
---@param t? table
---@return table
function json.array(t) end

---Whether a table is a JSON array.
---@param value any
---@return boolean
function json.is_array(value) end

---A function that returns the error in a JSON document, or nil. It checks only the types of fields, and is cheaper than a schema. The arguments are as in the configuration of the plugin key-validation.
---@param fields table<string, string>
---@param closed? boolean
---@return fun(text: string): string?
function json.shape(fields, closed) end

---A function that returns how a document violates a JSON Schema, or nil; nil and why if it is no schema. The third result warns of a misspelled keyword. The fourth names the keywords that are not checked although they could change a verdict, except those in `ignored`. With `formats`, the keyword `format` is checked. With `decoded`, the function takes a value instead of a text. `schemas` has other schemas by URI for `$ref`; nothing is fetched. Messages never quote the document's values. Compiling 1 KB costs about 10,000 instructions and checking it 250 to 3,000, so compile a schema once.
---@param schema string|table|boolean
---@param options? {decoded: boolean?, formats: boolean?, ignored: string[]?, schemas: table<string, string|table|boolean>?}
---@return (fun(document: any): string?)?
---@return string?
---@return string?
---@return string?
function json.schema(schema, options) end

---The JSON text with one field changed, or removed without a value. Every other byte stays. It creates missing objects along the path, and returns nil and a message if another value is in the way.
---@param text string
---@param path string|(string|integer)[]
---@param value? any
---@return string?
---@return string?
---@return "limit"?
function json.set(text, path, value) end

---@class regexlib
regex = {}

---A regular expression, or nil and the error in the pattern. The flags are PCRE2's `i`, `m`, `s` and `x`, and `u` for UTF-8. With the default budget, a group can repeat about 10,000 times.
---@param pattern string
---@param flags? string
---@return moonraft.regex?
---@return string?
function regex.compile(pattern, flags) end

---Whether a regular expression matches somewhere in the text. It compiles the pattern at each call, and raises an error if it is invalid.
---@param pattern string
---@param text string
---@param flags? string
---@return boolean
function regex.test(pattern, text, flags) end

---The groups of the first match of a regular expression, or nil.
---@param pattern string
---@param text string
---@param flags? string
---@return string|false|nil ...
function regex.match(pattern, text, flags) end

---@class moonraft.regex
local regex = {}

---Whether it matches somewhere in the text.
---@param text string
---@return boolean
function regex:test(text) end

---The groups of the first match, or the whole match if there are no groups; nil without a match. An unused group is `false`.
---@param text string
---@return string|false|nil ...
function regex:match(text) end

---The first and last byte of the first match, and its groups; nil without a match. `^` does not match at a later `init`.
---@param text string
---@param init? integer
---@return integer?
---@return integer?
---@return string|false ...
function regex:find(text, init) end

---The text with the matches replaced as by `string.gsub`, and their number.
---@param text string
---@param replacement string|table|function
---@param n? integer
---@return string
---@return integer
function regex:gsub(text, replacement, n) end

---@class yamllib
yaml = {}

---The value of one document, or nil and why the text is not YAML. An empty text is `json.null`. A text can have 1 MiB, but above 250 KiB it needs a larger time budget.
---@param text string
---@return any
---@return string?
function yaml.decode(text) end

---The values of all documents, or nil and why the text is not YAML.
---@param text string
---@return any[]?
---@return string?
function yaml.decode_all(text) end

---YAML text with sorted keys.
---@param value any
---@return string
function yaml.encode(value) end

---@class protobuflib
protobuf = {}

---The raw values of each field by its number, or nil and why the bytes are not a message.
---@param bytes string
---@return table<integer, (integer|string)[]>?
---@return string?
function protobuf.decode(bytes) end

---The value of a field; nil if it is absent; nil and the reason if it cannot be read. The path `{ 2, 1 }` is field 1 of the message in field 2. If a field occurs twice, the last value wins and messages are merged, but a `oneof` is not recognized. proto3 omits fields that are 0, false or empty. Unsigned values from 2^63 on are negative, so compare them with `math.ult`. `type` is a scalar type of protobuf, `enum`, or `message` for bytes.
---@param bytes string
---@param path integer|integer[]
---@param type moonraft.protobuf_type
---@return any
---@return string?
function protobuf.get(bytes, path, type) end

---All values of a repeated field, packed or not; or nil and the reason. The fields along the path may be repeated too.
---@param bytes string
---@param path integer|integer[]
---@param type moonraft.protobuf_type
---@return any[]?
---@return string?
function protobuf.list(bytes, path, type) end

---@class kuberneteslib
kubernetes = {}

---The `api_version`, `kind`, `name`, `namespace`, `uid`, `labels`, `annotations` and `encoding` of an object that the API server stored, or nil and the reason. It reads protobuf and JSON, but neither CBOR nor encrypted objects.
---@param value string
---@return moonraft.kubernetes_object?
---@return string?
function kubernetes.object(value) end

---@class base64lib
base64 = {}

---Base64 text. The form `url` has no padding.
---@param bytes string
---@param form? "standard"|"url"
---@return string
function base64.encode(bytes, form) end

---The bytes, or nil.
---@param text string
---@param form? "standard"|"url"
---@return string?
function base64.decode(text, form) end

---@class hexlib
hex = {}

---Lower-case hexadecimal text.
---@param bytes string
---@return string
function hex.encode(bytes) end

---The bytes, or nil.
---@param text string
---@return string?
function hex.decode(text) end

---@class hashlib
hash = {}

---SHA-256 as hexadecimal text.
---@param bytes string
---@return string
function hash.sha256(bytes) end

---HMAC-SHA256 as hexadecimal text.
---@param key string|moonraft.secret
---@param bytes string
---@return string
function hash.hmac_sha256(key, bytes) end

---CRC-32 (IEEE).
---@param bytes string
---@return integer
function hash.crc32(bytes) end

---@class globlib
glob = {}

---Whether a string matches a glob. `*` and `?` do not match `/`, but `**` does. `[a-z]` and `[!a-z]` are sets, and `\` escapes a character.
---@param pattern string
---@param text string
---@return boolean
function glob.match(pattern, text) end

---@class prefixlib
prefix = {}

---Index and text of the longest prefix of the key in the list.
---@param list string[]
---@param key string
---@return integer?
---@return string?
function prefix.of(list, key) end

---@class randomlib
random = {}

---Cryptographically secure random bytes, at most 1024.
---@param count integer
---@return string
function random.bytes(count) end

---@class timelib
time = {}

---Seconds since 1970.
---@return number
function time.now() end

---Seconds on a clock that never goes back.
---@return number
function time.monotonic() end

---UTC time with microseconds.
---@param t? number
---@return string
function time.rfc3339(t) end

---Seconds since 1970 of an RFC 3339 string, or nil.
---@param text string
---@return number?
function time.parse(text) end

---The fields of Lua's `os.date` in a time zone of the system, such as `Europe/Berlin`. It adds `weekday`, such as `monday`, and `offset`, the seconds ahead of UTC.
---@param zone string
---@param t? number
---@return moonraft.date
function time.date(zone, t) end

---@class storelib
store = {}

---A value of the table that the VMs of this binding share.
---
---May be called everywhere but at file scope. Needs the capability `store`.
---@param key string
---@return string|number|boolean|nil
function store.get(key) end

---Sets a shared value; ttl in seconds.
---
---May be called everywhere but at file scope. Needs the capability `store`.
---@param key string
---@param value string|number|boolean
---@param ttl? number
function store.set(key, value, ttl) end

---Forgets a shared value.
---
---May be called everywhere but at file scope. Needs the capability `store`.
---@param key string
function store.delete(key) end

---Atomically adds to a shared integer and returns the sum.
---
---May be called everywhere but at file scope. Needs the capability `store`.
---@param key string
---@param n? integer
---@param ttl? number
---@return integer
function store.incr(key, n, ttl) end

---@class limitlib
limit = {}

---Counts one event; false if there were more in this second, in the whole cluster. It is always true for the member's own deletes, such as an expiry.
---
---May be called everywhere but at file scope. Needs the capability `store`.
---@param key string
---@param per_second integer
---@param members? integer
---@return boolean
function limit.take(key, per_second, members) end

---@class moonraft.metric
local metric = {}

---Adds to a counter or gauge; labels in declared order.
---
---May be called everywhere but at file scope. Needs the capability `metrics`.
---@param n? number
---@param ... string
function metric:inc(n, ...) end

---Sets a gauge.
---
---May be called everywhere but at file scope. Needs the capability `metrics`.
---@param value number
---@param ... string
function metric:set(value, ...) end

---Adds an observation to a histogram.
---
---May be called everywhere but at file scope. Needs the capability `metrics`.
---@param value number
---@param ... string
function metric:observe(value, ...) end

---Removes the series with these labels, so that it no longer counts against `max_series`.
---
---May be called everywhere but at file scope. Needs the capability `metrics`.
---@param ... string
function metric:remove(...) end

---Makes `rec:count` and `hook.records` feed this counter or histogram.
---
---May be called in init. Needs the capability `metrics`.
---@param rule moonraft.metric_rule
function metric:from_records(rule) end

---@class kvlib
kv = {}

---A key of the store.
---
---May be called in authn, authz, admit_mutate, admit_validate, audit, on_event, metrics_collect, health, procedure, timer, job. Needs the capability `kv.read`.
---@param key string
---@param options? moonraft.read_options
---@return moonraft.kv?
function kv.get(key, options) end

---At most 100 keys and 1 MiB, but always the first pair; true when there are more.
---
---May be called in authn, authz, admit_mutate, admit_validate, audit, on_event, metrics_collect, health, procedure, timer, job. Needs the capability `kv.read`.
---@param query moonraft.range
---@return moonraft.kv[]
---@return boolean
function kv.range(query) end

---An iterator over all pairs of a range, in the order of their keys.
---
---May be called in authn, authz, admit_mutate, admit_validate, audit, on_event, metrics_collect, health, procedure, timer, job. Needs the capability `kv.read`.
---@param query moonraft.range
---@return fun(): moonraft.kv?
function kv.pairs(query) end

---The number of keys, counted up to the query's `limit`, which can be 100,000.
---
---May be called in authn, authz, admit_mutate, admit_validate, audit, on_event, metrics_collect, health, procedure, timer, job. Needs the capability `kv.read`.
---@param query moonraft.range
---@return integer
function kv.count(query) end

---The number of keys below a prefix, and the bytes of these keys and their values. Its cost does not depend on their number.
---
---May be called in authn, authz, admit_mutate, admit_validate, audit, on_event, metrics_collect, health, procedure, timer, job. Needs the capability `kv.read`.
---@param prefix string
---@param options? {tracked: boolean?}
---@return {keys: integer, bytes: integer}
function kv.stats(prefix, options) end

---Of up to 100,000 pairs, the one with the lowest or highest `create_revision`, `mod_revision` or `version`, without its value.
---
---May be called in authn, authz, admit_mutate, admit_validate, audit, on_event, metrics_collect, health, procedure, timer, job. Needs the capability `kv.read`.
---@param query moonraft.range
---@param order moonraft.order
---@param descending? boolean
---@return moonraft.kv?
function kv.first(query, order, descending) end

---Seconds since a revision was written: at least the first number, at most the second one. They come from the leader's clock, and normally differ by less than 2 seconds, or by 3% for old revisions. Revisions from etcd, or from before release 0.6, have no upper bound.
---
---May be called in authn, authz, admit_mutate, admit_validate, audit, on_event, metrics_collect, health, procedure, timer, job. Needs the capability `kv.read`.
---@param revision integer
---@return number
---@return number?
function kv.age(revision) end

---Revision of the store.
---
---May be called in authn, authz, admit_mutate, admit_validate, audit, on_event, metrics_collect, health, procedure, timer, job. Needs the capability `kv.read`.
---@return integer
function kv.revision() end

---The state of a derived prefix; nil if no plugin derives it.
---
---May be called in authn, authz, admit_mutate, admit_validate, audit, on_event, metrics_collect, health, procedure, timer, job. Needs the capability `kv.read`.
---@param prefix string
---@return "building"|"ready"|"stale"|nil
function kv.state(prefix) end

---Adds a put, which commits with the request or not at all.
---
---May be called in admit_mutate, procedure, timer, job. Needs the capability `kv.write`.
---@param key string
---@param value string|integer
---@param options? {lease?: integer, ttl?: integer}
function kv.put(key, value, options) end

---Adds a delete, which commits with the request or not at all.
---
---May be called in admit_mutate, procedure, timer, job. Needs the capability `kv.write`.
---@param keys string|moonraft.range
function kv.delete(keys) end

---@class leaselib
lease = {}

---A lease's granted `ttl`, `remaining` seconds, `owner` and `key_count`, and its `keys` unless there are more than 1,000; nil if it does not exist. A client can replace the lease afterwards, so enforce a maximum with the condition `max_ttl`.
---
---May be called in authz, admit_mutate, admit_validate, procedure, timer, job. Needs the capability `kv.read`.
---@param id integer
---@return moonraft.lease?
function lease.get(id) end

---@class providerlib
provider = {}

---Asks another system: its JSON document, or nil if it rejects the call, and the HTTP status.
---
---May be called in authn, authz, admit_mutate, admit_validate, procedure, timer, job. Needs the capability `providers`.
---@param name string
---@param path? string|string[]
---@param options? moonraft.provider_options
---@return any
---@return integer
function provider.get(name, path, options) end

---The same with a body, which is usually from `json.encode`.
---
---May be called in authn, authz, admit_mutate, admit_validate, procedure, timer, job. Needs the capability `providers`.
---@param name string
---@param path? string|string[]
---@param body? string
---@param options? moonraft.provider_options
---@return any
---@return integer
function provider.post(name, path, body, options) end

---@class joblib
job = {}

---Reports a key to the operator, if the step commits.
---
---May be called in job.
---@param key string
---@param text string
function job.report(key, text) end

---@class statelib
state = {}

---A value that this member keeps across restarts.
---
---May be called everywhere but at file scope. Needs the capability `state`.
---@param key string
---@return string|number|boolean|nil
function state.get(key) end

---Keeps a value across restarts, or removes it.
---
---May be called everywhere but at file scope. Needs the capability `state`.
---@param key string
---@param value? string|number|boolean
function state.set(key, value) end

---Adds to a kept integer and returns the sum.
---
---May be called everywhere but at file scope. Needs the capability `state`.
---@param key string
---@param n? integer
---@return integer
function state.incr(key, n) end

---@class jwtlib
jwt = {}

---A key set from a JWKS or PEM file, or a secret. The member reloads the file when it changes, and logs the keys that it skips, such as RSA keys below 2048 bits. A set that cannot be refreshed expires after `keys_max_age` seconds, by default seven days.
---
---May be called in init. Needs the capability `jwt`.
---@param source moonraft.file|moonraft.secret
---@param options? {algorithms: string[]?, keys_max_age: number?}
---@return moonraft.keys
function jwt.keys(source, options) end

---The key set of an OpenID `issuer`, which verifies only that issuer's tokens. It also needs the capability `network`. The other options are those of the plugin auth: `discovery_url`, `ca`, `token_file`, `refresh`, `algorithms` and `keys_max_age`.
---
---May be called in init. Needs the capability `jwt`.
---@param options table
---@return moonraft.keys
function jwt.discover(options) end

---The claims, or nil and the reason. The options are the expected `issuer` and `audience`, a `leeway` for clock skew (60 seconds by default), the claims to `require` (`exp` by default), and a `max_age` in seconds since `iat`. It supports `Ed25519` (or `EdDSA`), `RS256`, `PS256`, `ES256` and `HS256`, and these four also with 384 and 512. An HS algorithm works only if the key set lists it in `algorithms`.
---
---May be called in authn, authz, admit_mutate, admit_validate, procedure. Needs the capability `jwt`.
---@param token moonraft.secret|string
---@param keys moonraft.keys
---@param options? moonraft.jwt_options
---@return table?
---@return string?
function jwt.verify(token, keys, options) end

---@class bcryptlib
bcrypt = {}

---Whether a password matches a bcrypt hash. It works only while `authn` checks a password, for two hashes with a cost of at most 14. Its time does not count against the budget.
---
---May be called in authn. Needs the capability `bcrypt`.
---@param secret moonraft.secret|string
---@param hash string
---@return boolean
function bcrypt.verify(secret, hash) end

---@class sinklib
sink = {}

---A file, webhook or syslog server that gets lines.
---
---May be called in init. Needs the capability `file.append`.
---@param options moonraft.sink_options
---@return moonraft.sink
function sink.open(options) end

---@class moonraft.sink
local sink = {}

---Appends a line; true, or false and the reason.
---
---May be called in audit, on_event. Needs the capability `file.append`.
---@param line string
---@param options? moonraft.line_options
---@return boolean
---@return string?
function sink:write(line, options) end

---Why the last line was not written, or nil.
---
---May be called in audit, on_event, metrics_collect, health. Needs the capability `file.append`.
---@return string?
function sink:problem() end

---A writer of records in one form to this sink.
---
---May be called in init. Needs the capability `file.append`.
---@param options moonraft.record_options
---@return moonraft.records
function sink:records(options) end

---Sends changes of keys to this sink, if `on_event` is `hook.changes`.
---
---May be called in init. Needs the capability `file.append`.
---@param options? {values: boolean?}
function sink:changes(options) end

---@class moonraft.records
local records = {}

---Appends the record as one line of JSON; true, or false and the reason.
---
---May be called in audit. Needs the capability `file.append`.
---@param rec moonraft.rec
---@param levels? moonraft.level[]
---@return boolean
---@return string?
function records:write(rec, levels) end

---@class moonraft.secret
local secret = {}

---Compares in constant time.
---@param other string|moonraft.secret
---@return boolean
function secret:equals(other) end

---Bytes.
---@return integer
function secret:length() end

---The same as `bcrypt.verify`.
---
---May be called in authn. Needs the capability `bcrypt`.
---@param hash string
---@return boolean
function secret:verify_bcrypt(hash) end

---Whether SHA-256 of salt .. secret is this.
---@param hex string
---@param salt? string
---@return boolean
function secret:verify_sha256(hex, salt) end

---SHA-256 as hexadecimal text; not of a password.
---@return string
function secret:sha256() end

---@class moonraft.file
local file = {}

---The path.
---@return string
function file:path() end

---The content without a byte order mark, at most 1 MiB.
---
---May be called in init.
---@return string
function file:read() end

---@class moonraft.req
---@field rpc moonraft.rpc
---@field revision integer
---@field lease integer
---@field write boolean
---@field ttl integer
---@field lease_keys integer?
---@field name string?
---@field kind moonraft.kind
---@field key string
---@field range_end string?
---@field value string?
---@field value_size integer?
local req = {}

---Op `i`, from 1.
---@param i integer
---@return moonraft.op?
function req:op(i) end

---All ops: `for i, op in req:ops() do`.
---@return fun(): integer, moonraft.op
function req:ops() end

---Adds a warning to the response. A request can have 8, of 256 bytes each.
---
---May be called in authz, admit_mutate, admit_validate.
---@param text string
function req:warn(text) end

---Adds a value to the audit record, as `ID/name`. A request can have 16, of 256 bytes each.
---
---May be called in authz, admit_mutate, admit_validate.
---@param name string
---@param value string|number|boolean
function req:annotate(name, value) end

---Chooses the share that the request gets while the member is overloaded.
---
---May be called in admit_mutate.
---@param class "high"|"normal"|"low"
function req:set_class(class) end

---Sets a condition that is checked in the same step as the write; text and code are for the client. It has no effect in a request that writes nothing.
---
---May be called in admit_mutate, admit_validate.
---@param requirement moonraft.requirement
function req:require(requirement) end

---@class moonraft.op
---@field kind moonraft.kind
---@field key string
---@field range_end string?
---@field value string?
---@field value_size integer?
---@field lease integer?
---@field path string
---@field write boolean
---@field prev_kv boolean
---@field ignore_value boolean
---@field ignore_lease boolean
---@field keys_only boolean
---@field skipped boolean
---@field count_only boolean
---@field serializable boolean
---@field limit integer?
---@field revision integer?
---@field target string?
---@field result string?
---@field number integer?
---@field ttl integer?
---@field author string?
local op = {}

---Every key of the op lies below the prefix.
---@param prefix string
---@return boolean
function op:within(prefix) end

---Some key of the op's range may lie below the prefix.
---@param prefix string
---@return boolean
function op:touches(prefix) end

---Whether the key or the value has more bytes; without a limit, never.
---@param key_bytes integer?
---@param value_bytes integer?
---@return "key"|"value"|nil
function op:exceeds(key_bytes, value_bytes) end

---Changes a put's value.
---
---May be called in admit_mutate.
---@param value string
function op:set_value(value) end

---Changes a put's lease.
---
---May be called in admit_mutate.
---@param id integer
function op:set_lease(id) end

---Changes the key of a put, range or delete. An op that a plugin has added must stay within its `writes` or yours.
---
---May be called in admit_mutate.
---@param key string
function op:set_key(key) end

---Changes the end of a range. With nil, it becomes a single key.
---
---May be called in admit_mutate.
---@param key? string
function op:set_range_end(key) end

---Changes a range's limit.
---
---May be called in admit_mutate.
---@param n integer
function op:set_limit(n) end

---Gives a put's key a lifetime; false if the put has a lease, which it then keeps.
---
---May be called in admit_mutate.
---@param seconds integer
---@return boolean
function op:set_ttl(seconds) end

---Adds a put that runs only if this op runs.
---
---May be called in admit_mutate. Needs the capability `kv.write`.
---@param key string
---@param value string|integer
---@param options? {lease?: integer, ttl?: integer}
function op:put(key, value, options) end

---Adds a delete that runs only if this op runs.
---
---May be called in admit_mutate. Needs the capability `kv.write`.
---@param keys string|moonraft.range
function op:delete(keys) end

---Sets a condition that counts only if this op runs, and that sees the writes before it. Limits such as `max_keys` still count the whole request.
---
---May be called in admit_mutate, admit_validate.
---@param requirement moonraft.requirement
function op:require(requirement) end

---Whether the compares of its transaction lead to this op. It reads their keys.
---
---May be called in admit_mutate, admit_validate. Needs the capability `kv.read`.
---@return boolean
function op:will_run() end

---An iterator over the pairs that this op deletes below a prefix; empty if it is no delete, or does not run.
---
---May be called in admit_mutate, admit_validate. Needs the capability `kv.read`.
---@param prefix string
---@return fun(): moonraft.kv?
function op:deleted(prefix) end

---The pair with this op's key, after the writes that come before the op in its request.
---
---May be called in admit_mutate, admit_validate. Needs the capability `kv.read`.
---@return moonraft.kv?
function op:previous() end

---@class moonraft.id
---@field user string?
---@field roles string[]
---@field peer string?
---@field source "none"|"plugin"|"core"|"timer"|"member"
---@field claims table<string, any>
local id = {}

---@param name string
---@return boolean
function id:has_role(name) end

---Whether the caller is one of the users (`*`: any with a name; the empty string: one without) or has one of the roles; with neither list, always.
---@param users string[]?
---@param roles string[]?
---@return boolean
function id:matches(users, roles) end

---Whether the caller's roles and the `authz` hooks would allow a put of this key.
---
---May be called in admit_mutate, admit_validate, procedure, timer, job. Needs the capability `kv.read`.
---@param key string
---@return boolean
function id:may_write(key) end

---@class moonraft.cred
---@field kind "password"|"token"|"session"|"certificate"
---@field user string?
---@field password moonraft.secret?
---@field token moonraft.secret?
local cred = {}

---A metadata value of the request, by its name in lower case. `authorization` and `token` are not available.
---
---May be called in authn.
---@param name string
---@return string?
function cred:metadata(name) end

---@class moonraft.rec
---@field rpc moonraft.rpc
---@field revision integer
---@field lease integer
---@field write boolean
---@field ttl integer
---@field name string?
---@field kind moonraft.kind
---@field key string
---@field range_end string?
---@field value string?
---@field value_size integer?
---@field user string?
---@field roles string[]
---@field peer string?
---@field source "none"|"plugin"|"core"|"timer"|"member"
---@field id string
---@field trace_id string?
---@field stage "decided"|"completed"
---@field time number
---@field allowed boolean
---@field code integer
---@field message string?
---@field rebuilt boolean
---@field branch "success"|"failure"?
---@field deleted integer
---@field result_revision integer
---@field term integer
---@field index integer
---@field hooks_us integer
---@field raft_us integer
---@field total_us integer
local rec = {}

---Op `i`, from 1.
---@param i integer
---@return moonraft.op?
function rec:op(i) end

---All ops: `for i, op in rec:ops() do`.
---@return fun(): integer, moonraft.op
function rec:ops() end

---@param name string
---@return boolean
function rec:has_role(name) end

---Whether the caller is one of the users (`*`: any with a name; the empty string: one without) or has one of the roles; with neither list, always.
---@param users string[]?
---@param roles string[]?
---@return boolean
function rec:matches(users, roles) end

---What each plugin decided.
---
---May be called in audit.
---@return moonraft.decision[]
function rec:decisions() end

---The record as one line of JSON.
---
---May be called in audit.
---@param options moonraft.record_options
---@return string
function rec:json(options) end

---Counts the record in every metric that follows records.
---
---May be called in audit. Needs the capability `metrics`.
function rec:count() end

---@class moonraft.peer
---@field address string?
local peer = {}

