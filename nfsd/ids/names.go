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

// A NameLookup returns the id of a user or group, or ErrUnknown.
type NameLookup func(name string, group bool) (uint32, error)

// SystemName is the NameLookup that uses this machine's name services. A qualified name, NAME@DOMAIN,
// finds only the user or group that they call so, or by winbind's form of that name.
func SystemName(name string, group bool) (uint32, error) {
	var id, found string
	var unknown bool
	if group {
		g, err := userdb.System().LookupGroup(name)
		var e user.UnknownGroupError
		if unknown = errors.As(err, &e); err != nil && !unknown {
			return 0, err
		} else if err == nil {
			id, found = g.Gid, g.Name
		}
	} else {
		u, err := userdb.System().Lookup(name)
		var e user.UnknownUserError
		if unknown = errors.As(err, &e); err != nil && !unknown {
			return 0, err
		} else if err == nil {
			id, found = u.Uid, u.Username
		}
	}
	if unknown {
		return 0, ErrUnknown
	}
	if err := refuseAlias(name, found, id, group, SystemName); err != nil {
		return 0, err
	}
	n, err := strconv.ParseUint(id, 10, 32)
	return uint32(n), err
}

// A NamesConfig configures Names. Zero fields select the defaults.
type NamesConfig struct {
	Domains []string // the domains of the local users and groups
	// DefaultDomain, such as the result of KeptDomain, returns one more. It is called only for a name outside Domains.
	DefaultDomain func() string
	Lookup        NameLookup // default SystemName
	Limits
}

// Names resolves and caches the names of users and groups, which clients send as name@domain
// (RFC 8881 §5.9).
type Names struct {
	*cache[nameKey, uint32]
	cfg     NamesConfig
	refused *onceLog
}

type nameKey struct {
	name  string
	group bool
}

// flight returns a name for k that no other key has.
func (k nameKey) flight() string {
	if k.group {
		return "group " + k.name
	}
	return "user " + k.name
}

// NewNames returns a Names with an empty cache.
func NewNames(cfg NamesConfig) *Names {
	if cfg.Lookup == nil {
		cfg.Lookup = SystemName
	}
	lookup := func(k nameKey) (uint32, error) { return cfg.Lookup(k.name, k.group) }
	return &Names{newCache(cfg.Limits, "the id of", lookup, nameKey.flight), cfg, newOnceLog()}
}

// ID returns the id of the user or group name@domain. In a local domain that is the entry called name,
// which may itself be qualified: Linux sends alice@ad.example.com@domain. Otherwise, or if there is
// no such entry, it is the entry called name@domain.
//
// ID returns false for an unknown name, which it logs once, or if no answer is available in time.
func (n *Names) ID(ctx context.Context, owner string, group bool) (uint32, bool) {
	id, found, _ := n.Resolve(ctx, owner, group)
	return id, found
}

// Resolve is like ID, but returns ErrUnavailable if it cannot tell whether the name exists. The caller should retry later.
func (n *Names) Resolve(ctx context.Context, owner string, group bool) (id uint32, found bool, _ error) {
	var candidates []string
	remedy := "use a numeric id or NAME@DOMAIN"
	if at := strings.LastIndexByte(owner, '@'); at > 0 && at < len(owner)-1 {
		candidates = []string{owner}
		remedy = "set nfs.domain to the clients' idmapd domain"
		if n.isLocal(owner[at+1:]) {
			candidates = []string{owner[:at], owner}
			remedy = "add it to each node's user database"
		}
	}
	for _, name := range candidates {
		switch a := n.resolve(ctx, nameKey{name, group}); {
		case a.ok:
			return a.value, true, nil
		case !a.definite:
			return 0, false, ErrUnavailable
		}
	}
	if n.refused.due(nameKey{owner, group}.flight()) {
		n.Logger.Warn("refused an unknown user or group name; "+remedy, "name", owner, "group", group, "domains", n.domains())
	}
	return 0, false, nil
}

func (n *Names) isLocal(domain string) bool {
	same := func(d string) bool { return strings.EqualFold(d, domain) }
	return slices.ContainsFunc(n.cfg.Domains, same) || n.cfg.DefaultDomain != nil && same(n.cfg.DefaultDomain())
}

// domains lists the local domains for the log.
func (n *Names) domains() string {
	all := slices.Clone(n.cfg.Domains)
	if n.cfg.DefaultDomain != nil {
		all = append(all, n.cfg.DefaultDomain())
	}
	return strings.ToLower(strings.Join(all, ", "))
}
