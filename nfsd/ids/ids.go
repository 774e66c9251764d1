// Package ids looks up users and groups in the system's user database, and caches the results.
//
// Groups finds the groups of a user. AUTH_SYS carries at most 16, and a Linux client silently
// omits the rest, so a user with more gets the right permissions only if the server looks them
// up. Names resolves NFSv4 owner names, and Principals maps Kerberos principals to users.
package ids

import (
	"context"
	"errors"
	"os/user"
	"strconv"

	"github.com/hawserfs/hawser/internal/userdb"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// ErrUnknown is the error of a lookup for a user or group that does not exist.
var ErrUnknown = errors.New("ids: no such user")

// A Lookup returns the primary and supplementary groups of a user, or ErrUnknown.
type Lookup func(uid uint32) ([]uint32, error)

// System looks users up in this machine's name services (NSS).
func System(uid uint32) ([]uint32, error) {
	u, err := userdb.System().LookupID(uid)
	if _, ok := errors.AsType[user.UnknownUserIdError](err); ok {
		return nil, ErrUnknown
	}
	if err != nil {
		return nil, err
	}
	names, err := userdb.System().GroupIDs(u)
	if err != nil {
		return nil, err
	}
	gids := make([]uint32, 0, len(names))
	for _, n := range names {
		g, err := strconv.ParseUint(n, 10, 32)
		if err != nil {
			return nil, err
		}
		gids = append(gids, uint32(g))
	}
	return gids, nil
}

// A Config configures Groups. Zero fields select the defaults.
type Config struct {
	Lookup Lookup // default System
	Limits
}

// Groups looks up and caches the groups of users. A cache hit takes no lock.
type Groups struct{ *cache[uint32, []uint32] }

// New returns a Groups with an empty cache.
func New(cfg Config) *Groups {
	if cfg.Lookup == nil {
		cfg.Lookup = System
	}
	return &Groups{newCache(cfg.Limits, "the groups of user", cfg.Lookup, func(uid uint32) string { return strconv.FormatUint(uint64(uid), 10) })}
}

// Of returns the groups of a user. It returns false if the user is unknown or no answer is
// available in time. The caller must not modify the slice.
func (g *Groups) Of(ctx context.Context, uid uint32) ([]uint32, bool) {
	a := g.resolve(ctx, uid)
	return a.value, a.ok
}

// Handler returns a handler that replaces the groups in each AUTH_SYS credential with those that
// Of returns, and then calls h. Root and unknown users keep the groups that the client sent.
// Without an answer, it marks the credential as unresolved.
func (g *Groups) Handler(h oncrpc.Handler) oncrpc.Handler {
	return oncrpc.HandlerFunc(func(call *oncrpc.Call, reply *xdr.Encoder) oncrpc.AcceptStat {
		if a := call.Cred.Sys; a != nil && a.UID != 0 {
			groups := g.resolve(call.Context(), a.UID)
			a.Unresolved = !groups.definite
			if groups.ok {
				a.GIDs = groups.value
			}
		}
		return h.ServeRPC(call, reply)
	})
}
