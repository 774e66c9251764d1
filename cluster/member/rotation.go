package member

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/fsync"
	"github.com/hawserfs/hawser/internal/pki"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/wait"
)

// rotation replaces the CA and all node keys, in three changes of the trust record:
//
//  1. Announce. Every node has stored a new key in nextKeyFile. Both keys are accepted.
//  2. Switch. Nodes present their new keys, and redial their connections.
//  3. Retire. Every node has replaced keyFile. The old keys are refused.
//
// A change is committed only after every listed node has durably adopted the previous one, and
// only if the record is still the one that they confirmed. So a node that crashes or is cut off
// is at most one change behind, and can always authenticate. The stage is in the record, so any
// node can continue.
type rotation struct {
	*env
	groups     *groupSet
	keys       *keyring
	trust      *trustSync
	membership *membership
	secrets    *Secrets

	paused atomic.Bool
	idle   time.Time // when resume last saw no rotation
}

const (
	// resumeRotationEvery is the interval at which the leader of group 0 continues an unfinished rotation.
	resumeRotationEvery = 5 * time.Second
	rotationPausedAfter = time.Minute
	// rotationPatience is how long after its first failure Rotate may repeat a step.
	rotationPatience = 20 * time.Second
)

// rotationBackoff spaces the attempts of a step of Rotate.
var rotationBackoff = wait.Backoff{First: 100 * time.Millisecond, Max: time.Second}

// Rotate replaces the cluster's CA and the keys of all nodes, or finishes a rotation that has
// begun. Every node must be up. If it fails midway, the cluster finishes it as soon as it can.
func (s Security) Rotate(ctx context.Context) error {
	err := outlastStall(ctx, s.rotation.firstStep())
	if err == nil {
		err = outlastStall(ctx, s.rotation.finish)
	}
	if err != nil && s.ms.keys.trust().Rotation != cluster.NotRotating {
		return fmt.Errorf("the rotation is paused, and continues by itself: %w", err)
	}
	return err
}

// outlastStall repeats a step of a rotation while a node may only be stalled. A stall that deposes a
// leader can also break the connections to that node. Proposals and reads of group 0 wait for the next
// leader by themselves, but confirm needs a reply from the stalled node too. Each attempt starts from
// the current record, so repeating a step is as safe as continuing on another node.
func outlastStall(ctx context.Context, step func(context.Context) error) error {
	err := step(ctx)
	backoff, deadline := rotationBackoff, time.Now().Add(rotationPatience)
	for mayBeStall(err) && time.Now().Before(deadline) {
		if !backoff.Sleep(ctx) {
			break
		}
		err = step(ctx)
	}
	return err
}

// mayBeStall reports whether a slow node can explain err. A node that refuses connections is not running.
func mayBeStall(err error) bool {
	if errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, peer.ErrRevoked) {
		return false
	}
	disconnected := errors.Is(err, peer.ErrConnection) || errors.Is(err, peer.ErrUnreachable)
	return disconnected || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, cluster.EAGAIN)
}

// Problems reports a rotation that does not finish.
func (s Security) Problems() (list problem.List) {
	if s.rotation.paused.Load() && s.ms.keys.trust().Rotation != cluster.NotRotating {
		list.Add(problem.RotationPaused, "", "the rotation of the CA and the node keys is unfinished, so the old keys are still accepted")
	}
	return list
}

// resume continues an interrupted rotation on the leader of group 0.
func (rt *rotation) resume(ctx context.Context) error {
	rotating := rt.keys.trust().Rotation != cluster.NotRotating
	if !rotating {
		rt.idle = time.Now()
	}
	rt.paused.Store(time.Since(rt.idle) >= rotationPausedAfter)
	zero, err := rt.groups.group0()
	if err != nil || !rotating || !zero.group.IsLeader() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, rotationPausedAfter)
	defer cancel()
	return runner.Expected(rt.finish(ctx)) // Security.Problems reports a paused rotation
}

// finish advances a rotation to its end.
func (rt *rotation) finish(ctx context.Context) error {
	for rt.keys.trust().Rotation != cluster.NotRotating {
		if err := rt.advance(ctx, nil); err != nil {
			return err
		}
	}
	rt.trust.publish(ctx, rt.cfg.Self)
	return nil
}

// firstStep returns a step that starts a rotation, or advances one that has begun. A repetition starts no second
// rotation, although the leader of group 0 may have finished the first after an attempt with an unknown outcome.
func (rt *rotation) firstStep() func(context.Context) error {
	var oldCA []byte
	return func(ctx context.Context) error {
		if oldCA == nil {
			r, err := rt.groups.RegistryAt(ctx)
			if err != nil {
				return err
			}
			t := r.Trust()
			oldCA = t.CA
			if t.Rotation == cluster.RotationSwitched {
				oldCA = t.OtherCA
			}
		}
		return rt.advance(ctx, oldCA)
	}
}

// advance commits the next change. It starts a rotation only if the cluster's CA is oldCA.
func (rt *rotation) advance(ctx context.Context, oldCA []byte) error {
	if err := rt.membership.revokeRemoved(ctx); err != nil {
		return err
	}
	return rt.trust.update(ctx, func(t *cluster.Trust) (bool, error) {
		switch {
		case t.Mode != cluster.TLSRequired:
			return false, errNotSecure
		case t.Rotation == cluster.RotationSwitched:
			return true, rt.retire(ctx, t)
		case t.Rotation == cluster.NotRotating && !bytes.Equal(t.CA, oldCA):
			return false, nil
		}
		return true, rt.announceOrSwitch(ctx, t)
	})
}

// confirm makes every node of t adopt group 0's record durably.
func (rt *rotation) confirm(ctx context.Context, t *cluster.Trust, q trustRequest) ([]trustReply, error) {
	var ids []cluster.NodeID
	for _, n := range t.Nodes {
		ids = append(ids, n.ID)
	}
	q.Sync, q.Settle = true, true
	replies, err := rt.trust.survey(ctx, ids, q)
	if err != nil {
		return nil, fmt.Errorf("every node must be up or removed: %w", err)
	}
	return replies, nil
}

// announceOrSwitch switches if every node holds the key that was announced for it. That is not so
// at first, nor after a node has joined or has lost its new key.
func (rt *rotation) announceOrSwitch(ctx context.Context, t *cluster.Trust) error {
	replies, err := rt.confirm(ctx, t, trustRequest{Next: true})
	if err != nil {
		return err
	}
	next, announced := make([][]byte, len(replies)), t.Rotation == cluster.RotationAnnounced
	for i, a := range replies {
		next[i], announced = a.Next, announced && bytes.Equal(a.Next, t.Nodes[i].OtherKey)
	}
	if !announced {
		return pki.Announce(t, next)
	}
	pki.Switch(t)
	return nil
}

// retire lets the calls on connections with old keys finish, because retiring the keys closes those.
func (rt *rotation) retire(ctx context.Context, t *cluster.Trust) error {
	// Otherwise every node would propose this at the same time, in settle.
	if err := rt.secrets.update(ctx, nil); err != nil {
		return err
	}
	for deadline := time.Now().Add(drainTimeout); ; {
		replies, err := rt.confirm(ctx, t, trustRequest{})
		if err != nil {
			return err
		}
		if time.Now().After(deadline) || !slices.ContainsFunc(replies, func(a trustReply) bool { return a.Superseded > 0 }) {
			pki.Retire(t)
			return nil
		}
		if !wait.Sleep(ctx, 500*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// serveTrust answers a trustRequest.
func (n *Node) serveTrust(ctx context.Context, q trustRequest) (trustReply, error) {
	a, err := n.trust.serve(ctx, q)
	if err == nil && q.Share != nil {
		err = n.secrets.update(ctx, nil, *q.Share)
	}
	if err == nil && q.Settle {
		a.Superseded, err = n.cfg.Peer.Superseded(), n.rotation.settle(ctx)
	}
	if err == nil && q.Next {
		a.Next, err = n.keys.next()
	}
	return a, err
}

// settle replaces the old key with the new one, if node.json names that. It first makes sure that
// the secrets in this node's durable state no longer need the old key.
func (rt *rotation) settle(ctx context.Context) error {
	if !rt.keys.switched() {
		return nil
	}
	zero, err := rt.groups.group0()
	if err != nil {
		return err
	}
	if err := rt.secrets.update(ctx, nil); err != nil {
		return err
	}
	if _, _, err := zero.machine.Flush(); err != nil {
		return err
	}
	return rt.keys.replaceKey()
}

// next returns the public key that this node will rotate to. Before an announcement it is always
// a new one, because the key of an attempt that failed long ago may have leaked since.
func (k *keyring) next() ([]byte, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	path := filepath.Join(k.cfg.Dir, nextKeyFile)
	if k.trust().Rotation == cluster.NotRotating && !k.switched() {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	key, err := pki.LoadOrCreateKey(path)
	if err != nil {
		return nil, err
	}
	return key.Public(), nil
}

// switched reports whether the key that node.json names is still in nextKeyFile.
func (k *keyring) switched() bool {
	own, _ := k.local.get().Trust.Node(k.cfg.Self)
	next, err := pki.LoadKey(filepath.Join(k.cfg.Dir, nextKeyFile))
	return err == nil && bytes.Equal(next.Public(), own.Key)
}

func (k *keyring) replaceKey() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.switched() {
		return nil
	}
	if err := os.Rename(filepath.Join(k.cfg.Dir, nextKeyFile), filepath.Join(k.cfg.Dir, keyFile)); err != nil {
		return err
	}
	k.log.Info("replaced the node's key")
	return fsync.Dir(k.cfg.Dir)
}

// fingerprint abbreviates a public key or a certificate for display.
func fingerprint(der []byte) string {
	sum := sha256.Sum256(der)
	return hex.EncodeToString(sum[:8])
}
