"""Numbers and messages of the KV service."""

KEY, VERSION, CREATE, MOD, VALUE = range(5)
NONE, ASCEND, DESCEND = range(3)
FUTURE = "etcdserver: mvcc: required revision is a future revision"
