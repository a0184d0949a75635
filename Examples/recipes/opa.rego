# A decision by OPA
#
# The policy that opa.lua asks. Everybody reads, and each role writes single keys in its own directory.

package moonraft

allow if {
	every op in input.ops { permitted(op) }
}

permitted(op) if not op.write

permitted(op) if {
	object.get(op, "range_end", "") == ""
	some role in input.roles
	startswith(op.key, sprintf("/teams/%s/", [role]))
}
