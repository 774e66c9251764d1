package member

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/pki"
	"github.com/hawserfs/hawser/internal/wait"
)

// Security administers the authentication between nodes.
type Security struct {
	ms       *membership
	rotation *rotation
}

// Security returns the controls of the authentication between nodes.
func (n *Node) Security() Security { return Security{n.membership, n.rotation} }

// A CertStatus describes a node's certificate, or the error in asking for it.
type CertStatus struct {
	Node      cluster.NodeID `json:"node"`
	TLS       string         `json:"tls,omitempty"` // a cluster.TLSMode
	Serial    string         `json:"serial,omitempty"`
	Expires   time.Time      `json:"expires,omitzero"`
	Key       string         `json:"key,omitempty"` // a fingerprint of the node's public key
	CA        string         `json:"ca,omitempty"`  // a fingerprint of the issuer's certificate
	Plaintext int            `json:"plaintext_connections"`
	Error     string         `json:"error,omitempty"`
}

const maxTokenTTL = 30 * 24 * time.Hour

var errNotSecure = cluster.EINVAL.Errorf("the cluster is not secure: run `hawser cluster secure` first")

// Init is [Node.Init] for a cluster that requires TLS from the start.
func (s Security) Init(ctx context.Context, name string, class cluster.Class) error {
	return s.ms.Init(ctx, name, class, true)
}

// Join is [Node.Join] for a secure cluster.
func (s Security) Join(ctx context.Context, addr, token string) error {
	t, err := pki.ParseToken(token)
	if err != nil {
		return err
	}
	return s.ms.joinWithToken(ctx, addr, t, false)
}

// Token returns a secret that lets nodes join for the time ttl. It needs a quorum.
func (s Security) Token(ctx context.Context, ttl time.Duration, revokeOthers bool) (token string, expires time.Time, err error) {
	if ttl < time.Second || ttl > maxTokenTTL {
		return "", expires, cluster.EINVAL.Errorf("a token's lifetime must be between 1 second and 30 days, not %v", ttl)
	}
	err = s.ms.trust.update(ctx, func(t *cluster.Trust) (bool, error) {
		if t.Mode != cluster.TLSRequired {
			return false, errNotSecure
		}
		if revokeOthers {
			t.TokenSalt = rand.Text()
		}
		return revokeOthers, nil
	})
	if err != nil {
		return "", expires, err
	}
	t := s.ms.keys.current.Load().Token(time.Now().Add(ttl))
	return t.Encode(), t.Expires, nil
}

// Certificates asks every node for its certificate. It needs no quorum.
func (s Security) Certificates(ctx context.Context) ([]CertStatus, error) {
	return s.certificates(ctx, trustRequest{})
}

// Renew is Certificates, after each reachable node has renewed its own.
func (s Security) Renew(ctx context.Context) ([]CertStatus, error) {
	return s.certificates(ctx, trustRequest{Renew: true})
}

func (s Security) certificates(ctx context.Context, q trustRequest) (certs []CertStatus, err error) {
	r, err := s.ms.groups.Registry()
	if err != nil {
		return nil, err
	}
	if s.ms.keys.trust().Mode == cluster.TLSOff {
		return nil, errNotSecure
	}
	replies, _ := s.ms.trust.survey(ctx, currentNodeIDs(r), q)
	for _, a := range replies {
		certs = append(certs, a.Cert)
	}
	return certs, nil
}

// Convert makes a running open cluster secure. Every node must be up. It can be
// repeated, on any node.
func (s Security) Convert(ctx context.Context) error {
	if err := s.createCA(ctx); err != nil {
		return fmt.Errorf("cannot secure the cluster: %w", err)
	}
	for mode := cluster.TLSAccepted; mode <= cluster.TLSRequired; mode++ {
		if err := s.advance(ctx, mode); err != nil {
			return fmt.Errorf("conversion not confirmed; run `hawser cluster secure` again when all nodes are up: %w", err)
		}
	}
	return nil
}

// createCA commits the first trust record, with the keys of all members, unless there is one.
func (s Security) createCA(ctx context.Context) error {
	return s.ms.trust.update(ctx, func(t *cluster.Trust) (bool, error) {
		r, err := s.ms.groups.Registry()
		if err != nil || t.Version > 0 {
			return false, err
		}
		if len(r.Volumes()) == 0 { // the founder's record or CA may not be committed yet
			return false, cluster.EINVAL.Errorf("its creation was interrupted: run `hawser cluster init` again first")
		}
		for _, node := range r.Nodes() {
			if node.State == registry.NodeRemoved { // it gets no key, so no group may need it
				if err := s.ms.checkRemoved(ctx, node.ID); err != nil {
					return false, err
				}
			}
		}
		replies, err := s.ms.trust.survey(ctx, currentNodeIDs(r), trustRequest{Key: true})
		if err != nil {
			return false, fmt.Errorf("every node must be up or removed: %w", err)
		}
		var nodes []cluster.TrustedNode
		for _, a := range replies {
			nodes = append(nodes, a.Own)
		}
		*t, err = pki.NewTrust(cluster.TLSAccepted, nodes...)
		return true, err
	})
}

// advance raises the TLS mode and waits until every node has recorded it durably. From
// TLSPreferred on, it also waits for the plaintext connections to drain.
func (s Security) advance(ctx context.Context, mode cluster.TLSMode) error {
	err := s.ms.trust.update(ctx, func(t *cluster.Trust) (bool, error) {
		raise := t.Mode < mode
		t.Mode = max(t.Mode, mode)
		return raise, nil
	})
	if err != nil {
		return err
	}
	for deadline := time.Now().Add(drainTimeout); ; {
		err := s.confirm(ctx, mode)
		late := time.Now().After(deadline)
		if late && mode == cluster.TLSPreferred && errors.Is(err, errPlaintextOpen) {
			return nil // those are not from members; the next mode closes them
		}
		if err == nil || late || !wait.Sleep(ctx, 200*time.Millisecond) {
			return err
		}
	}
}

// drainTimeout exceeds the time for which an endpoint drains a plaintext connection.
const drainTimeout = 20 * time.Second

var errPlaintextOpen = errors.New("plaintext connections are still open")

func (s Security) confirm(ctx context.Context, mode cluster.TLSMode) error {
	r, err := s.ms.groups.RegistryAt(ctx)
	if err != nil {
		return err
	}
	replies, err := s.ms.trust.survey(ctx, currentNodeIDs(r), trustRequest{Sync: true})
	if err != nil {
		return err
	}
	for _, a := range replies {
		if mode >= cluster.TLSPreferred && a.Cert.Plaintext > 0 {
			return fmt.Errorf("node %s: %w", a.Cert.Node, errPlaintextOpen)
		}
	}
	return nil
}

func currentNodeIDs(r registry.View) (ids []cluster.NodeID) {
	for _, node := range currentNodes(r) {
		ids = append(ids, node.ID)
	}
	return ids
}
