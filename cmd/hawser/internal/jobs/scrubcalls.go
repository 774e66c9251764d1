package jobs

import (
	"context"
	"encoding/json"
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
	scrubCatalog = "catalog" // what a store should hold; from feature level 4 on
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
	var q ScrubRequest
	if err := json.Unmarshal(req.Body, &q); err != nil || len(q.Keys) > maxScrubKeys {
		return peer.Reply{}, cluster.EINVAL
	}
	a, err := s.do(ctx, q)
	if err != nil {
		return peer.Reply{}, err
	}
	body, err := json.Marshal(a)
	if err != nil {
		return peer.Reply{}, cluster.EINTERNAL
	}
	return peer.Reply{Body: [][]byte{body}}, nil
}

// do executes a request on this node.
func (s *Scrubs) do(ctx context.Context, q ScrubRequest) (a ScrubReply, err error) {
	if q.Op == ScrubStatus {
		return ScrubReply{Status: s.Status()}, nil
	}
	if q.Op == scrubCatalog {
		a.Catalog, err = catalog{s}.answer(ctx, q.Query)
		return a, err
	}
	r := s.runner(q.Store)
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
		a.Result, err = r.Step(ctx, q.After)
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
	if s.runner(id) != nil {
		return s.do(ctx, q)
	}
	addr, up := s.cfg.Member.Addr(id)
	if !up {
		return ScrubReply{}, cluster.EAGAIN.Errorf("store %d is down", id)
	}
	return s.Call(ctx, addr, q, timeout)
}

// Call sends a request to the node at addr.
func (s *Scrubs) Call(ctx context.Context, addr string, q ScrubRequest, timeout time.Duration) (a ScrubReply, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	body, err := json.Marshal(q)
	if err != nil {
		return a, err
	}
	r, err := s.cfg.Peer.Call(ctx, addr, peer.ServiceScrub, cluster.ClusterGroup, nil, body)
	if errors.Is(err, cluster.EDISK) {
		err = fmt.Errorf("the store is not served by its node: %w", err)
	}
	if err != nil {
		return a, err
	}
	defer r.Release()
	return a, json.Unmarshal(r.Body, &a)
}
