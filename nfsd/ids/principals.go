package ids

import (
	"context"
	"errors"
	"fmt"
	"os/user"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/hawserfs/hawser/internal/lastgood"
	"github.com/hawserfs/hawser/internal/userdb"
)

// Nobody is the user and group id of unknown principals.
const Nobody = 65534

// A User is an entry of the user database.
type User struct {
	UID, GID uint32
	GIDs     []uint32 // all groups; must not be changed
	local    bool     // an account of this machine, and not of a directory service
}

// A UserLookup returns the user with a name, or ErrUnknown.
type UserLookup func(name string) (User, error)

// systemUser looks a user up in this machine's name services. A qualified name, NAME@DOMAIN,
// finds only the user whom they call so, or by winbind's form of that name.
// The server's local users belong to localRealms.
func systemUser(name string, localRealms []string) (User, error) {
	found, err := userdb.System().Lookup(name)
	if _, ok := errors.AsType[user.UnknownUserError](err); ok {
		return User{}, ErrUnknown
	}
	if err == nil && !isLocalAccount(name, found.Username, localRealms) {
		err = refuseAlias(name, found.Username, found.Uid, false, SystemName)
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
	return User{UID: uint32(uid), GID: uint32(gid), GIDs: gids, local: userdb.IsLocal(name)}, err
}

// isLocalAccount reports whether found is winbind's usual name, such as LAB\bob, for a qualified name in a local realm, such as
// bob@lab.test. The first label proves nothing for other realms, because lab.partner.org has it too.
func isLocalAccount(asked, found string, localRealms []string) bool {
	name, domain, _ := strings.Cut(asked, "@")
	label, _, _ := strings.Cut(domain, ".")
	isLocal := slices.ContainsFunc(localRealms, func(realm string) bool { return strings.EqualFold(realm, domain) })
	return isLocal && strings.EqualFold(found, label+`\`+name)
}

// refuseAlias returns ErrUnknown if the lookup of a qualified name has found an entry, with the given id, that has another
// name. SSSD also matches e-mail addresses, so bob@partner.org can find a user of the site's own domain.
//
// winbind calls bob@lab.test LAB\bob, with the domain's NetBIOS name. That answer counts
// if lab.test\bob is the same entry, because no e-mail address has that form.
func refuseAlias(asked, found, id string, group bool, lookup NameLookup) error {
	name, domain, qualified := strings.Cut(asked, "@")
	if !qualified || strings.EqualFold(asked, found) {
		return nil
	}
	_, account, hasDomain := strings.Cut(found, `\`)
	if !hasDomain || !strings.EqualFold(account, name) || strings.Contains(domain, "@") {
		return ErrUnknown
	}
	confirmed, err := lookup(domain+`\`+name, group)
	if err == nil && strconv.FormatUint(uint64(confirmed), 10) != id {
		return ErrUnknown
	}
	return err
}

// A PrincipalsConfig configures Principals. Zero fields select the defaults.
type PrincipalsConfig struct {
	Realms      []string   // required: the server's own realms, whose principals map to local users
	LocalRealms []string   // further realms whose principals map to local users, except to root
	Lookup      UserLookup // default: this machine's name services
	Limits
}

// Principals maps Kerberos principals to users, and caches the results.
type Principals struct {
	*cache[string, User] // by principal
	cfg                  PrincipalsConfig
	users, machines      *onceLog // separate, so that a site's many machines do not hide a user

	// qualified maps each principal that was found as NAME@realm to its uint32 UID. The user database bounds its size.
	qualified sync.Map
	// qualifiedRealms has the realms of those principals. It outlasts a restart, and the pool's nodes share it.
	qualifiedRealms lastgood.Table[bool]
}

// NewPrincipals returns a Principals with an empty cache.
func NewPrincipals(cfg PrincipalsConfig) *Principals {
	if cfg.Lookup == nil {
		localRealms := slices.Concat(cfg.Realms, cfg.LocalRealms)
		cfg.Lookup = func(name string) (User, error) { return systemUser(name, localRealms) }
	}
	p := &Principals{cfg: cfg, users: newOnceLog(), machines: newOnceLog()}
	p.cache = newCache(cfg.Limits, "principal", p.find, p.keyOf)
	p.qualifiedRealms = lastgood.Table[bool]{Store: p.Kept, Service: lastgood.Users, Kind: "qualified names in"}
	return p
}

// keyOf adds to a principal how far its realm is trusted, so that a kept answer does not outlast a change of that.
func (p *Principals) keyOf(principal string) string {
	_, realm, _ := strings.Cut(principal, "@")
	trust := "foreign"
	if slices.Contains(p.cfg.Realms, realm) {
		trust = "own"
	} else if p.isLocal(realm) {
		trust = "local"
	}
	return fmt.Sprintf("%s (%s realm)", principal, trust)
}

// User maps the principal NAME@REALM to the user NAME@realm, which is how SSSD names the users of
// Active Directory and of trusted domains. If there is no such user and the realm is a configured
// one, it maps to the user NAME. Only a principal of the server's own realms can be root.
//
// Other principals map to nobody, which is logged once. So do service and machine principals
// (nfs/HOST, host/HOST, HOST$), because root on a client can act as them.
//
// User also returns nobody while the user database does not answer. Resolve distinguishes that
// case.
func (p *Principals) User(ctx context.Context, principal string) User {
	u, _ := p.Resolve(ctx, principal)
	return u
}

// ErrUnavailable reports that a lookup failed or timed out and no earlier answer is valid.
var ErrUnavailable = errors.New("ids: user database is unavailable")

// Resolve is like User, but returns nobody with ErrUnavailable if it cannot tell
// whether the user exists. The caller should retry later.
func (p *Principals) Resolve(ctx context.Context, principal string) (User, error) {
	nobody := User{UID: Nobody, GID: Nobody}
	name, realm, _ := strings.Cut(principal, "@")
	if name == "" || realm == "" || strings.Contains(realm, "@") || strings.Contains(name, "/") || strings.HasSuffix(name, "$") {
		if p.machines.due(principal) {
			p.Logger.Info("Kerberos principal is nobody, because it does not name a user; root on a client acts as its machine",
				"principal", principal)
		}
		return nobody, nil
	}
	switch a := p.resolve(ctx, principal); {
	case a.ok:
		return a.value, nil
	case !a.definite:
		return nobody, ErrUnavailable
	}
	if p.users.due(principal) {
		p.logNobody(name, realm)
	}
	return nobody, nil
}

// find looks up the user of a principal. It passes to the next name only if the user database
// denies one, so a failure does not turn a user into a local namesake. An SSSD that is offline or stopped
// also denies its users, so a principal that has had a qualified name takes a short one only with the same id.
// No other principal of its realm takes a local account, except root.
func (p *Principals) find(principal string) (User, error) {
	name, realm, _ := strings.Cut(principal, "@")
	for _, candidate := range p.candidates(name, realm) {
		u, err := p.cfg.Lookup(candidate)
		switch {
		case errors.Is(err, ErrUnknown):
			continue
		case err != nil:
			return User{}, err
		case u.UID == 0 && !slices.Contains(p.cfg.Realms, realm):
			return User{}, ErrUnknown
		case candidate != name:
			p.qualified.Store(principal, u.UID)
			if !u.local {
				p.qualifiedRealms.Remember(realm, true)
			}
		}
		earlier, known := p.qualified.Load(principal)
		namesake := u.local && name != "root" && p.qualifiedRealms.Last(realm).Value
		if known && earlier != u.UID || !known && namesake {
			return User{}, ErrUnknown
		}
		return u, nil
	}
	return User{}, ErrUnknown
}

// candidates returns the user names that a principal may have, the preferred one first.
func (p *Principals) candidates(name, realm string) []string {
	domain := strings.ToLower(realm)
	qualified := name + "@" + domain
	if p.isLocal(realm) {
		return []string{qualified, name}
	}
	// Realms differ by case (RFC 4120 §6.1), but domains do not. A domain belongs to the configured
	// realm of its name, or else to the one in upper case.
	hasDomain := func(other string) bool { return strings.EqualFold(other, domain) }
	if realm != strings.ToUpper(domain) || slices.ContainsFunc(slices.Concat(p.cfg.Realms, p.cfg.LocalRealms), hasDomain) {
		return nil
	}
	return []string{qualified}
}

func (p *Principals) isLocal(realm string) bool {
	return slices.Contains(p.cfg.Realms, realm) || slices.Contains(p.cfg.LocalRealms, realm)
}

func (p *Principals) logNobody(name, realm string) {
	remedy := "add one of these users to each node's user database"
	if p.qualifiedRealms.Last(realm).Value {
		remedy = "add the user to the directory service, because the realm's users get no account of /etc/passwd"
	}
	if !p.isLocal(realm) {
		remedy = "make the realm's users known to each node as NAME@DOMAIN, or list it in nfs.local_realms if they are the local users"
	}
	if !slices.Contains(p.cfg.Realms, realm) {
		remedy += "; only a realm of nfs.keytab can have root"
	}
	p.Logger.Warn("Kerberos principal is nobody, because it has no user; "+remedy,
		"principal", name+"@"+realm, "tried", strings.Join(p.candidates(name, realm), ", "))
}
