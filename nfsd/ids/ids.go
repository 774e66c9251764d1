// Package ids finds the groups of a user. AUTH_SYS can name 16 groups at most,
// and a Linux client leaves out the rest without a word; who is in more gets
// the right permissions only if the server looks them up by user id.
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

// ErrUnknown is a Lookup's answer that there is no such user.
var ErrUnknown = errors.New("ids: no such user")

// A Lookup returns all groups of a user, supplementary and primary:
// ErrUnknown if there is no such user.
type Lookup func(uid uint32) ([]uint32, error)

// System looks users up in this machine's name services (NSS).
func System(uid uint32) ([]uint32, error) {
	u, err := userdb.System().LookupID(uid)
	var unknown user.UnknownUserIdError
	if errors.As(err, &unknown) {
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

// A Config says how groups are looked up. Zero fields mean the defaults.
type Config struct {
	Lookup Lookup // default System
	Limits
}

// Groups remembers the groups of users. Reading takes no lock.
type Groups struct{ *cache[uint32, []uint32] }

// New returns Groups.
func New(cfg Config) *Groups {
	if cfg.Lookup == nil {
		cfg.Lookup = System
	}
	return &Groups{newCache(cfg.Limits, cfg.Lookup, func(uid uint32) string { return strconv.FormatUint(uint64(uid), 10) })}
}

// Of returns the groups of a user. It reports false if they are not to be had:
// the user is not known here, or the answer takes too long. The slice must
// not be changed.
func (g *Groups) Of(ctx context.Context, uid uint32) ([]uint32, bool) { return g.get(ctx, uid) }

// Handler returns a handler that serves calls by h, after it has replaced the
// groups in their AUTH_SYS credentials by those looked up. The superuser's, and
// those of users not known, stay as the client sent them.
func (g *Groups) Handler(h oncrpc.Handler) oncrpc.Handler {
	return oncrpc.HandlerFunc(func(call *oncrpc.Call, reply *xdr.Encoder) oncrpc.AcceptStat {
		if a := call.Cred.Sys; a != nil && a.UID != 0 {
			if gids, ok := g.Of(call.Context(), a.UID); ok {
				a.GIDs = gids
			}
		}
		return h.ServeRPC(call, reply)
	})
}
