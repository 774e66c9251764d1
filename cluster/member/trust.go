package member

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

// trustSync changes the trust record in group 0 and distributes it to the keyrings.
type trustSync struct {
	*env
	keys    *keyring
	groups  *groupSet
	locator *locator
}

// A trustRequest asks for a node's TLS state.
type trustRequest struct {
	Node  cluster.NodeID `json:"node"`            // the intended receiver
	Key   bool           `json:"key,omitempty"`   // create a key if needed, and return Own
	Sync  bool           `json:"sync,omitempty"`  // first adopt group 0's record, durably
	Renew bool           `json:"renew,omitempty"` // first renew the certificate

	// Node.serveTrust answers these.
	Share  *cluster.TrustedNode `json:"share,omitempty"`  // encrypt the secrets for this node too
	Settle bool                 `json:"settle,omitempty"` // replace the old key file if that is due, and return Superseded
	Next   bool                 `json:"next,omitempty"`   // return Next
}

type trustReply struct {
	Own   cluster.TrustedNode `json:"own,omitzero"`
	Trust cluster.Trust       `json:"trust,omitzero"`
	Cert  CertStatus          `json:"cert"`

	Next       []byte `json:"next,omitempty"`       // the public key that the node will rotate to
	Superseded int    `json:"superseded,omitempty"` // connections that still use an old key
}

// update commits a change to the trust record and adopts the result. edit reports whether
// it changed t. It runs again after a concurrent change or a lost reply.
func (ts *trustSync) update(ctx context.Context, edit func(t *cluster.Trust) (bool, error)) error {
	for {
		r, err := ts.groups.RegistryAt(ctx)
		if err != nil {
			return err
		}
		t := r.Trust()
		previous := t.Version
		changed, err := edit(&t)
		if changed && err == nil {
			t.Version = previous + 1
			if _, err = ts.groups.propose0(ctx, &registry.SetTrust{Previous: previous, Trust: t}); errors.Is(err, cluster.ESTALE) {
				continue
			}
		}
		if err != nil {
			return err
		}
		return ts.keys.adopt(t)
	}
}

// sync adopts group 0's current record. It needs a quorum.
func (ts *trustSync) sync(ctx context.Context) error {
	r, err := ts.groups.RegistryAt(ctx)
	if err != nil {
		return err
	}
	return ts.keys.adopt(r.Trust())
}

// publish makes all reachable nodes other than except adopt group 0's record now. The rest adopt
// it in follow.
func (ts *trustSync) publish(ctx context.Context, except cluster.NodeID) {
	ctx, cancel := context.WithTimeout(ctx, announceTimeout)
	defer cancel()
	var ids []cluster.NodeID
	for _, n := range ts.keys.trust().Nodes {
		if n.ID != except {
			ids = append(ids, n.ID)
		}
	}
	_, _ = ts.survey(ctx, ids, trustRequest{Sync: true})
}

// survey sends q to nodes in parallel. A failure is also reported in the reply's Cert.
func (ts *trustSync) survey(ctx context.Context, ids []cluster.NodeID, q trustRequest) ([]trustReply, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	replies, faults := make([]trustReply, len(ids)), make([]error, len(ids))
	var wg sync.WaitGroup
	for i, id := range ids {
		wg.Go(func() {
			q := q
			q.Node = id
			addr, _ := ts.locator.resolve(id)
			a, err := ts.ask(ctx, addr, request{Trust: &q})
			if err != nil {
				replies[i].Cert, faults[i] = CertStatus{Node: id, Error: err.Error()}, fmt.Errorf("node %s: %w", id, err)
				return
			}
			replies[i] = a.Trust
		})
	}
	wg.Wait()
	return replies, errors.Join(faults...)
}

func (ts *trustSync) serve(ctx context.Context, q trustRequest) (a trustReply, err error) {
	switch c := ts.keys.current.Load(); {
	case q.Node != ts.cfg.Self:
		err = cluster.EAGAIN.Errorf("node %s answers at the address of node %s", ts.cfg.Self, q.Node)
	case q.Key:
		_, a.Own, err = ts.keys.own()
	case q.Sync:
		err = ts.sync(ctx)
	case q.Renew && c != nil:
		err = c.Renew()
	}
	if err != nil {
		return a, err
	}
	a.Trust = ts.keys.trust()
	a.Cert = CertStatus{Node: q.Node, TLS: a.Trust.Mode.String(), Plaintext: ts.cfg.Peer.Plaintext()}
	if c := ts.keys.current.Load(); c != nil {
		cert, err := c.Certificate()
		if err != nil {
			return a, err
		}
		a.Cert.Serial, a.Cert.Expires = cert.Leaf.SerialNumber.Text(16), cert.Leaf.NotAfter
		a.Cert.Key, a.Cert.CA = fingerprint(cert.Leaf.RawSubjectPublicKeyInfo), fingerprint(c.Trust().CA)
	}
	return a, nil
}

// follow adopts group 0's record. Without a leader it also asks the peers that it
// trusts: the leader may have joined while this node was down, with an unknown key.
func (ts *trustSync) follow(ctx context.Context) error {
	zero, err := ts.groups.group0()
	if err != nil {
		return nil // this node is not a member yet
	}
	newest := registry.View{Reader: zero.machine.Reader()}.Trust()
	if _, led := zero.group.Leader(); !led && ts.keys.trust().Mode >= cluster.TLSPreferred {
		ctx, cancel := context.WithTimeout(ctx, announceTimeout)
		contacts := ts.locator.contacts(slices.Collect(maps.Keys(ts.locator.saved())))
		replies, _ := ts.survey(ctx, contacts, trustRequest{})
		cancel()
		for _, a := range replies {
			if a.Trust.Version > newest.Version {
				newest = a.Trust
			}
		}
	}
	return ts.keys.adopt(newest)
}

// revoke drops the matching keys from t and reports whether there were any. It also
// revokes all join tokens, which the owners of those keys can compute.
func revoke(t *cluster.Trust, match func(cluster.TrustedNode) bool) bool {
	if !slices.ContainsFunc(t.Nodes, match) {
		return false
	}
	t.Nodes, t.TokenSalt = slices.DeleteFunc(slices.Clone(t.Nodes), match), rand.Text()
	return true
}

// obsoleteKeys returns the trusted keys of removed or replaced nodes.
func obsoleteKeys(r registry.View) []cluster.TrustedNode {
	return slices.DeleteFunc(r.Trust().Nodes, func(key cluster.TrustedNode) bool {
		node, ok := r.Node(key.ID)
		incarnation, _ := parseUUID(key.Incarnation)
		return !ok || node.State != registry.NodeRemoved && node.Incarnation == incarnation
	})
}
