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

// Nobody is the user and group id of unknown principals.
const Nobody = 65534

// A User is an entry of the user database.
type User struct {
	UID, GID uint32
	GIDs     []uint32 // all groups; must not be changed
}

// A UserLookup returns the user with a name, or ErrUnknown.
type UserLookup func(name string) (User, error)

// SystemUser is the UserLookup that uses this machine's name services.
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

// A PrincipalsConfig configures Principals. Zero fields select the defaults.
type PrincipalsConfig struct {
	Realms []string   // required: the realms whose principals map to local users
	Lookup UserLookup // default SystemUser
	Limits
}

// Principals maps Kerberos principals to users, and caches the results.
type Principals struct {
	*cache[string, User]
	realms []string
}

// NewPrincipals returns a Principals with an empty cache.
func NewPrincipals(cfg PrincipalsConfig) *Principals {
	if cfg.Lookup == nil {
		cfg.Lookup = SystemUser
	}
	same := func(name string) string { return name }
	return &Principals{newCache(cfg.Limits, cfg.Lookup, same), cfg.Realms}
}

// User maps the principal NAME@REALM to the local user NAME. Unknown users and principals of
// other realms map to nobody. So do service and machine principals (nfs/HOST, host/HOST, HOST$),
// because root on a client can act as them.
//
// User also returns nobody while the user database does not answer. Resolve distinguishes that
// case.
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
