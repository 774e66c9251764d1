package member

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"syscall"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/pki"
)

// An enrollRequest asks any member of a secure cluster to admit the sender.
type enrollRequest struct {
	Expires int64     `json:"expires"` // identifies the token; Unix seconds
	Proof   []byte    `json:"proof"`
	Key     []byte    `json:"key"`
	Cluster string    `json:"cluster,omitempty"` // if the sender is already a member of one
	Node    heartbeat `json:"node"`
	Replace bool      `json:"replace,omitempty"` // see Node.Replace
}

type enrollReply struct {
	Error string        `json:"error,omitempty"`
	Proof []byte        `json:"proof,omitempty"`
	Join  reply         `json:"join,omitzero"`
	Trust cluster.Trust `json:"trust,omitzero"`
}

const (
	maxEnrollRequest = 256 << 10 // bytes
	maxEnrollReply   = 4 << 20
	enrollTimeout    = 30 * time.Second
)

// joinWithToken joins a secure cluster. On a member, it refreshes the trusted keys.
func (ms *membership) joinWithToken(ctx context.Context, addr string, token pki.Token, replace bool) error {
	ms.admission.Lock()
	defer ms.admission.Unlock()
	if err := ms.checkJoin(addr); err != nil {
		return err
	}
	a, err := ms.requestEnrollment(ctx, addr, token, replace)
	if err != nil {
		return fmt.Errorf("failed to join through %s: %w", addr, err)
	}
	if !ms.local.Member() {
		return ms.finishJoin(ctx, a.Join, a.Trust)
	}
	if err := ms.keys.adopt(a.Trust); err != nil {
		return err
	}
	return ms.joinAgain(ctx, addr)
}

func (ms *membership) requestEnrollment(ctx context.Context, addr string, token pki.Token, replace bool) (a enrollReply, err error) {
	key, own, err := ms.keys.own()
	if err != nil {
		return a, err
	}
	conf, err := token.JoinConfig(own.ID, key)
	if err != nil {
		return a, err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*enrollTimeout)
	defer cancel()
	id, beat := ms.local.get(), ms.health.beat()
	err = ms.cfg.Peer.Enroll(ctx, addr, conf, func(_ context.Context, conn *tls.Conn) error {
		proofs, err := token.Proofs(conn.ConnectionState())
		if err != nil {
			return err
		}
		q := enrollRequest{Expires: token.Expires.Unix(), Proof: proofs.Joiner, Key: own.Key, Cluster: id.peerID(), Node: beat, Replace: replace}
		if err := json.NewEncoder(conn).Encode(q); err != nil {
			return err
		}
		switch err := json.NewDecoder(io.LimitReader(conn, maxEnrollReply)).Decode(&a); {
		case err != nil:
			return fmt.Errorf("no reply; it is safe to retry: %w", err)
		case a.Error != "":
			return errors.New(a.Error)
		case !hmac.Equal(a.Proof, proofs.Member):
			return errors.New("the node there does not know the token: it is not a current member")
		}
		return nil
	})
	if errors.Is(err, syscall.ECONNREFUSED) {
		err = fmt.Errorf("%w: %s", err, joinAddressAdvice)
	}
	return a, err
}

// serveEnrollment answers a node that is not authenticated yet.
func (ms *membership) serveEnrollment(ctx context.Context, conn *tls.Conn) error {
	var q enrollRequest
	if err := json.NewDecoder(io.LimitReader(conn, maxEnrollRequest)).Decode(&q); err != nil {
		return fmt.Errorf("malformed request: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, enrollTimeout)
	defer cancel()
	a, err := ms.enroll(ctx, conn.ConnectionState(), q)
	if err != nil {
		a = enrollReply{Error: err.Error()}
	}
	_ = conn.SetDeadline(time.Now().Add(askTimeout))
	return errors.Join(err, json.NewEncoder(conn).Encode(a))
}

// enroll checks the token, then records the node and its key. It can be repeated.
func (ms *membership) enroll(ctx context.Context, state tls.ConnectionState, q enrollRequest) (a enrollReply, err error) {
	self := ms.local.get()
	if ms.keys.current.Load() == nil {
		return a, errors.New("the node there is starting: retry")
	}
	entry := cluster.TrustedNode{ID: q.Node.Node, Incarnation: q.Node.Incarnation, Key: q.Key}
	authenticate := func(t *cluster.Trust) (_ bool, err error) {
		c, err := ms.keys.under(*t)
		if err != nil {
			return false, err
		}
		switch a.Proof, err = c.Token(time.Unix(q.Expires, 0)).CheckProof(state, q.Proof); {
		case err != nil:
		case !pki.Certifies(state.PeerCertificates[0], q.Key):
			err = errors.New("the key does not match the certificate")
		case q.Cluster != "" && q.Cluster != self.peerID():
			err = errors.New("this node belongs to another cluster, or was excluded by a recovery: move its node.data aside first, but keep its data disks in place")
		}
		return false, err
	}
	// Removing the old node revokes every token, so a replacement's is checked before that.
	if q.Replace {
		if err := ms.trust.update(ctx, authenticate); err != nil {
			return a, err
		}
		if err := ms.vacate(ctx, q.Node); err != nil {
			return a, err
		}
		if err := ms.revokeRemoved(ctx); err != nil {
			return a, err
		}
	}
	err = ms.trust.update(ctx, func(t *cluster.Trust) (_ bool, err error) {
		if !q.Replace {
			if _, err := authenticate(t); err != nil {
				return false, err
			}
		}
		old, listed := t.Node(entry.ID)
		// A member that has missed the switch of a rotation still presents its previous key.
		sameKey := bytes.Equal(old.Key, entry.Key) || bytes.Equal(old.OtherKey, entry.Key)
		if listed && (old.Incarnation != entry.Incarnation || !sameKey) {
			return false, fmt.Errorf("node %q already exists with a different key: if that node is lost, replace it with `hawser node replace`; otherwise give the new node another name", entry.ID)
		}
		c, err := ms.keys.under(*t)
		if err == nil {
			entry.WrappedCA, err = c.WrapCA(q.Key)
		}
		if err != nil {
			return false, err
		}
		if err := ms.admit(ctx, q.Node); err != nil || listed {
			return false, err
		}
		t.Nodes = append(t.Nodes, entry)
		return true, nil
	})
	if err != nil && ctx.Err() != nil {
		return a, fmt.Errorf("a quorum of the cluster's nodes must be up and connected: %w", err)
	}
	if err != nil {
		return a, err
	}
	ms.log.Info("admitted a node with a join token", "peer", entry.ID, "addr", q.Node.PeerAddr)
	ms.trust.publish(ctx, entry.ID)
	a.Trust = ms.keys.trust()
	err = ms.describeCluster(&a.Join)
	return a, err
}
