package parse

import (
	"errors"
	"strconv"

	"github.com/hawserfs/hawser/internal/userdb"
)

// User reads a user id, or the name of a user of this machine.
func User(s string) (uint32, error) {
	id, err := ownerID(s)
	if err != nil {
		if u, err := userdb.System().Lookup(s); err == nil {
			return ownerID(u.Uid)
		}
	}
	return id, err
}

// Group reads a group id, or the name of a group of this machine.
func Group(s string) (uint32, error) {
	id, err := ownerID(s)
	if err != nil {
		if g, err := userdb.System().LookupGroup(s); err == nil {
			return ownerID(g.Gid)
		}
	}
	return id, err
}

func ownerID(s string) (uint32, error) {
	id, err := strconv.ParseUint(s, 10, 32)
	if err != nil {
		return 0, errors.New("not found on this machine: use the numeric id")
	}
	return uint32(id), nil
}
