package ids

import (
	"context"
	"errors"
	"os/user"
	"slices"
	"strconv"
	"strings"

	"github.com/hawserfs/hawser/internal/userdb"
)

// Nobody is the user and group of those who are not known.
const Nobody = 65534

// A User is what a user database says of one.
type User struct {
	UID, GID uint32
	GIDs     []uint32 // all groups; must not be changed
}

// A UserLookup returns the user of a name: ErrUnknown if there is none.
type UserLookup func(name string) (User, error)

// SystemUser looks a user up as this machine does, like System.
func SystemUser(name string) (User, error) {
	found, err := userdb.System().Lookup(name)
	var unknown user.UnknownUserError
	if errors.As(err, &unknown) {
		return User{}, ErrUnknown
	}
	if err != nil {
		return User{}, err
	}
	uid, err := strconv.ParseUint(found.Uid, 10, 32)
	if err != nil {
		return User{}, err
	}
	gid, err := strconv.ParseUint(found.Gid, 10, 32)
	if err != nil {
		return User{}, err
	}
	gids, err := System(uint32(uid))
	return User{UID: uint32(uid), GID: uint32(gid), GIDs: gids}, err
}

// A PrincipalsConfig says who Kerberos principals are. Zero fields mean the defaults.
type PrincipalsConfig struct {
	Realms []string   // required: those whose principals are users here
	Lookup UserLookup // default SystemUser
	Limits
}

// Principals finds the users that Kerberos principals are. It remembers them.
type Principals struct {
	*cache[string, User]
	realms []string
}

// NewPrincipals returns Principals.
func NewPrincipals(cfg PrincipalsConfig) *Principals {
	if cfg.Lookup == nil {
		cfg.Lookup = SystemUser
	}
	same := func(name string) string { return name }
	return &Principals{newCache(cfg.Limits, cfg.Lookup, same), cfg.Realms}
}

// User returns who a principal is: NAME@REALM is the user NAME of this machine. All others
// are nobody: those of other realms; services, and so the machines that clients
// run on (nfs/HOST, host/HOST, HOST$), since whoever is root there acts as them;
// and users that are not known here. User also returns nobody while the user
// database does not answer; Resolve tells that case apart.
func (p *Principals) User(ctx context.Context, principal string) User {
	u, _ := p.Resolve(ctx, principal)
	return u
}

// ErrUnavailable reports that a lookup failed or timed out and no earlier answer is cached.
var ErrUnavailable = errors.New("ids: user database is unavailable")

// Resolve is like User, but returns nobody with ErrUnavailable if it cannot tell
// whether the user exists. The caller should retry later.
func (p *Principals) Resolve(ctx context.Context, principal string) (User, error) {
	nobody := User{UID: Nobody, GID: Nobody}
	name, realm, _ := strings.Cut(principal, "@")
	if name != "" && slices.Contains(p.realms, realm) && !strings.Contains(name, "/") && !strings.HasSuffix(name, "$") {
		switch a := p.resolve(ctx, name); {
		case a.ok:
			return a.value, nil
		case !a.definite:
			return nobody, ErrUnavailable
		}
	}
	return nobody, nil
}
