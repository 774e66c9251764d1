// Package userdb looks up users and groups in the machine's name services, such as LDAP
// and SSSD. In a static binary, os/user alone reads only /etc/passwd and /etc/group.
package userdb

import (
	"os/exec"
	"os/user"
)

// A Database has the functions of os/user, and returns its errors for unknown names and ids.
type Database interface {
	Lookup(name string) (*user.User, error)
	LookupID(uid uint32) (*user.User, error)
	LookupGroup(name string) (*user.Group, error)
	// GroupIDs returns the primary and supplementary groups.
	GroupIDs(*user.User) ([]string, error)
}

// System returns the machine's database.
func System() Database {
	if !linkedNSS {
		if _, err := exec.LookPath("getent"); err == nil {
			return commands{}
		}
	}
	return library{}
}

type library struct{}

func (library) Lookup(name string) (*user.User, error)       { return user.Lookup(name) }
func (library) LookupID(uid uint32) (*user.User, error)      { return user.LookupId(decimal(uid)) }
func (library) LookupGroup(name string) (*user.Group, error) { return user.LookupGroup(name) }
func (library) GroupIDs(u *user.User) ([]string, error)      { return u.GroupIds() }
