package nfs4

import (
	"context"
	"log/slog"
	"net/netip"

	"github.com/hawserfs/hawser/nfsd/internal/pnfs"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// Linux waits minutes for a data server whose packets are dropped, uses the metadata server,
// and waits again for the next device or after 120 s. Probes (layout_probe.go) normally keep such
// a server out of layouts. Where they cannot, this file makes the repetitions rare.

// noteBypass inspects a READ or WRITE at the metadata server. It restricts the client if the
// range belongs to a data server that has never heard from it, or not for a whole lease.
func (c *compound) noteBypass(off uint64, access uint32) {
	if c.layout != nil || !c.mayHaveLayout(access) {
		return
	}
	small := func() bool { // a truncated file keeps its layout, unused
		if off >= layoutThreshold {
			return false
		}
		a, st := c.getattr()
		return st != proto.OK || a.Size < layoutThreshold
	}
	server, ok := c.p.reach.Suspect(c.layoutHolder(access == proto.ShareAccessWrite), off, c.p.cfg.Now(), small)
	if !ok {
		return
	}
	p, client := c.p, c.client
	id := client.IDAmong(p.cfg.ClientsAt(server))
	if id == client.ID {
		return
	}
	if id == 0 {
		p.restrictLayouts(client, server)
		return
	}
	go func() {
		if p.expireIfStateless(id) {
			p.restrictLayouts(client, server)
		}
	}()
}

func (c *compound) layoutHolder(write bool) pnfs.Holder {
	return pnfs.Holder{Client: c.client.ID, File: c.cur, Write: write}
}

// expireIfStateless expires a client of any identity if its lease has ended and it has no
// replicated state to lose. It reports whether it did.
func (p *Program) expireIfStateless(id uint64) bool {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	stateless := true
	err := p.fs.ClientStates(vfs.NewRequest(ctx, vfs.Cred{}), id, func(vfs.File, vfs.State) bool {
		stateless = false
		return false
	})
	return err == nil && stateless && p.yield(ctx, id)
}

// restrictLayouts leaves a client only the data servers that it has reached, for some time, because trying
// the others could cost a timeout each.
func (p *Program) restrictLayouts(client *state.Client, unreachable netip.Addr) {
	var reached []netip.Addr
	serving := false
	for _, s := range p.cfg.DataServers() {
		if addr := s.Addr.Addr(); addr == unreachable {
			serving = true
		} else if client.IDAmong(p.cfg.ClientsAt(addr)) != 0 {
			reached = append(reached, addr)
		}
	}
	if serving { // otherwise it is down or removed, and in nobody's new layouts
		level, message := slog.LevelInfo, "client has timed out at a pNFS data server, and works without it for some minutes"
		if relapse := p.reach.Restrict(client.ID, unreachable, reached, p.cfg.Now()); relapse {
			level, message = slog.LevelWarn, "client cannot reach a pNFS data server; check routes and firewalls"
		}
		p.log.Log(context.Background(), level, message, "client", client.Owner, "address", unreachable, "reached", reached)
	}
	go p.recallLayouts(client)
}

// recallLayouts asks a client to stop using all its layouts (RFC 8881 §20.3). They stay
// valid, so the outcome does not matter. Linux complies even if it answers NFS4ERR_DELAY.
func (p *Program) recallLayouts(client *state.Client) {
	caller := p.caller(client)
	if caller == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	_, err := caller.Call(ctx, callbackOp{Op: proto.CBLayoutrecall, Args: func(e *xdr.Encoder) {
		e.Uint32(proto.LayoutFiles)
		e.Uint32(proto.LayoutIOModeAny)
		e.Bool(true)                    // clora_changed: do not flush to the data servers
		e.Uint32(proto.LayoutReturnAll) // equals LAYOUTRECALL4_ALL
	}})
	if err != nil {
		p.log.Debug("failed to recall layouts", "client", client.Owner, "err", err)
	}
}
