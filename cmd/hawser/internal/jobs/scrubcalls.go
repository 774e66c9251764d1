package jobs

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/datastore/scrub"
)

// The operations of a ScrubRequest.
const (
	scrubDoubt   = "doubt"   // queue some copies for verification
	ScrubCheck   = "check"   // verify some copies now
	ScrubStep    = "step"    // verify the next copies of a store
	ScrubStatus  = "status"  // return the scrub status of the node's stores
	scrubCatalog = "catalog" // what a store should hold
)

// maxScrubKeys bounds the copies of one request.
const maxScrubKeys = 4096

// A ScrubRequest is a call of peer.ServiceScrub, in JSON.
type ScrubRequest struct {
	Op    string            `json:"op"`
	Store cluster.StoreID   `json:"store,omitempty"`
	After cluster.BlobKey   `json:"after,omitzero"`
	Keys  []cluster.BlobKey `json:"keys,omitempty"`
	Query catalogQuery      `json:"query,omitzero"`
	// Unread asks for a step in the disk's order.
	Unread *scrub.Span `json:"unread,omitempty"`
}

// ScrubReply is the response to a ScrubRequest.
type ScrubReply struct {
	Result scrub.Result   `json:"result,omitzero"`
	Used   uint64         `json:"used,omitempty"` // bytes used in the store
	Status []scrub.Status `json:"status,omitempty"`
	// Stopped is the reason why the step or check ended early.
	Stopped string       `json:"stopped,omitempty"`
	Catalog catalogReply `json:"catalog,omitzero"`
}

// Handle serves peer.ServiceScrub.
func (s *Scrubs) Handle(ctx context.Context, req *peer.Request) (peer.Reply, error) {
	return req.ServeJSON(ctx, s.do)
}

// do executes a request on this node.
func (s *Scrubs) do(ctx context.Context, q ScrubRequest) (a ScrubReply, err error) {
	if len(q.Keys) > maxScrubKeys {
		return a, cluster.EINVAL
	}
	if q.Op == ScrubStatus {
		return ScrubReply{Status: s.Status()}, nil
	}
	if q.Op == scrubCatalog {
		a.Catalog, err = catalog{s}.answer(ctx, q.Query)
		return a, err
	}
	r := s.runners.get(q.Store)
	if r == nil {
		return a, cluster.EDISK
	}
	switch q.Op {
	case scrubDoubt:
		r.Doubt(q.Keys...)
		return a, nil
	case ScrubCheck:
		a.Result, err = r.Check(ctx, q.Keys)
	case ScrubStep:
		if q.Unread != nil {
			a.Result, err = r.Advance(ctx, *q.Unread, q.After)
		} else {
			a.Result, err = r.Step(ctx, q.After)
		}
	default:
		return a, cluster.ENOTSUP
	}
	a.Used = r.Used()
	if err != nil {
		// The results so far remain valid.
		a.Stopped = err.Error()
	}
	return a, nil
}

// Ask sends a request to the node that has a store.
func (s *Scrubs) Ask(ctx context.Context, id cluster.StoreID, q ScrubRequest, timeout time.Duration) (ScrubReply, error) {
	if s.runners.get(id) != nil {
		return s.do(ctx, q)
	}
	addr, up := s.cfg.Member.Addr(id)
	if !up {
		return ScrubReply{}, cluster.EAGAIN.Errorf("disk %d is down", id)
	}
	return s.Call(ctx, addr, q, timeout)
}

// Call sends a request to the node at addr.
func (s *Scrubs) Call(ctx context.Context, addr string, q ScrubRequest, timeout time.Duration) (ScrubReply, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	a, err := s.cfg.Peer.CallJSON[ScrubReply](ctx, peer.Target{Addr: addr, Service: peer.ServiceScrub}, q)
	if errors.Is(err, cluster.EDISK) {
		err = fmt.Errorf("the disk is not served by its node: %w", err)
	}
	return a, err
}
