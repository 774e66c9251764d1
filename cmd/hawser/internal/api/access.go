package api

import (
	"errors"
	"fmt"
	"strings"
)

// An access says which tokens may make a call. It is the parsed tag "role" of Endpoints.
type access struct {
	admin, readOnly, csi, tree bool
	scan                       bool // see gateway.scans
	unconfirmed                bool // see Grant.Unconfirmed
}

// parseAccess parses the tag "role", and checks it against the rest of the route.
func (r *Route) parseAccess(tag string) (a access, _ error) {
	least, options, _ := strings.Cut(tag, " ")
	switch least {
	case "read-only":
		a.admin, a.readOnly = true, true
	case "admin":
		a.admin = true
	case "none":
	default:
		return a, errors.New(`it needs a tag "role" that starts with read-only, admin or none`)
	}
	for option := range strings.FieldsSeq(options) {
		switch {
		case option == "csi" && a.admin:
			a.csi = true
		case option == "tree" && a.admin:
			a.tree = true
		case option == "scan" && a.readOnly:
			a.scan = true
		case option == "unconfirmed" && a.readOnly:
			a.unconfirmed = true
		default:
			return a, fmt.Errorf("the role %s cannot be followed by %q", least, option)
		}
	}
	switch {
	case a.readOnly && !r.readOnly:
		return a, errors.New("the role read-only cannot make a change")
	case a.readOnly && r.event != nil:
		return a, errors.New("the role read-only cannot start a stream, which reports on a scan or other long work")
	case a.csi != (&claimScope{}).handler(r).IsValid():
		return a, errors.New("it must have both the role csi and a method in claimScope, or neither")
	case a.tree && r.local && !(&treeScope{}).method(r).IsValid():
		return a, errors.New("a local call of the role tree needs a method in treeScope, because the table does not know its paths")
	}
	return a, nil
}

// allows reports whether a role may make a call. The requests of RoleCSI and RoleTree must also
// pass the checks of claimScope and treeScope.
func (role Role) allows(r *Route) bool {
	switch role {
	case RoleAdmin:
		return r.access.admin
	case RoleReadOnly:
		return r.access.readOnly
	case RoleCSI:
		return r.access.csi
	case RoleTree:
		return r.access.tree
	}
	return false
}
