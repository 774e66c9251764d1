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

// SystemName is the NameLookup that uses this machine's name services.
func SystemName(name string, group bool) (uint32, error) {
	var id string
	var unknown bool
	if group {
		g, err := userdb.System().LookupGroup(name)
		var e user.UnknownGroupError
		if unknown = errors.As(err, &e); err != nil && !unknown {
			return 0, err
		} else if err == nil {
			id = g.Gid
		}
	} else {
		u, err := userdb.System().Lookup(name)
		var e user.UnknownUserError
		if unknown = errors.As(err, &e); err != nil && !unknown {
			return 0, err
		} else if err == nil {
			id = u.Uid
		}
	}
	if unknown {
		return 0, ErrUnknown
	}
	n, err := strconv.ParseUint(id, 10, 32)
	return uint32(n), err
}

// A NamesConfig configures Names. Zero fields select the defaults.
type NamesConfig struct {
	Domains []string   // required: the accepted domains
	Lookup  NameLookup // default SystemName
	Limits
}

// Names resolves and caches the names of users and groups, which clients send as name@domain
// (RFC 8881 §5.9).
type Names struct {
	*cache[nameKey, uint32]
	domains []string
}

type nameKey struct {
	name  string
	group bool
}

// flight returns a name for k that no other key has.
func (k nameKey) flight() string {
	if k.group {
		return "g" + k.name
	}
	return "u" + k.name
}

// NewNames returns a Names with an empty cache.
func NewNames(cfg NamesConfig) *Names {
	if cfg.Lookup == nil {
		cfg.Lookup = SystemName
	}
	lookup := func(k nameKey) (uint32, error) { return cfg.Lookup(k.name, k.group) }
	return &Names{newCache(cfg.Limits, lookup, nameKey.flight), cfg.Domains}
}

// ID returns the id of the user or group name@domain. It returns false for a foreign domain or
// an unknown name, or if no answer is available in time.
func (n *Names) ID(ctx context.Context, owner string, group bool) (uint32, bool) {
	name, domain, found := strings.Cut(owner, "@")
	ours := func(d string) bool { return strings.EqualFold(d, domain) }
	if !found || name == "" || !slices.ContainsFunc(n.domains, ours) {
		return 0, false
	}
	return n.get(ctx, nameKey{name, group})
}
