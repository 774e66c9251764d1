package member

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/group"
)

// Secrets keeps the remotes' credentials and the encryption keys in group 0.
// They are encrypted for the key of every node, so neither the Raft log nor a snapshot
// reveals them, while each node can read them without a quorum and after a recovery.
//
// Every change encrypts all secrets again, for the current members only. A secret is added only
// if a majority of group 0's voters can then decrypt it, so it survives whatever the cluster does.
// A node that cannot decrypt the record asks one that can to include it (secrets_sync.go).
type Secrets struct {
	*env
	*SecretReader
	local  *nodeFile
	groups *groupSet
	keys   *keyring
	trust  *trustSync

	excluded atomic.Pointer[[]cluster.NodeID] // the running nodes that have long been unable to decrypt
	exposed  atomic.Bool                      // this node has long had credentials in clear
}

// Secrets returns the cluster's credentials and encryption keys.
func (n *Node) Secrets() *Secrets { return n.secrets }

// A secretEdit changes the values. It may return a remote to store in the same command. It runs
// again after a concurrent change or a lost reply.
type secretEdit func(r registry.View, values secretValues) (registry.Remote, error)

// AddKey stores an encryption key under a name. It can be repeated, and restores a lost key.
func (s *Secrets) AddKey(ctx context.Context, name string, id cluster.KeyID, key []byte) error {
	if registry.CheckName(name, registry.MaxKeyName) != nil || name == "none" {
		return cluster.EINVAL.Errorf("invalid key name: use up to %d letters, digits, '.', '_' and '-', but not \"none\"", registry.MaxKeyName)
	}
	return s.update(ctx, func(_ registry.View, values secretValues) (none registry.Remote, _ error) {
		for other, value := range values {
			switch {
			case other.Key == id && value.name != name:
				return none, cluster.EEXIST.Errorf("the cluster already has this key, under the name %s", value.name)
			case other.Key != id && value.name == name:
				return none, cluster.EEXIST.Errorf("the name %s belongs to another key (%v): add the new key under a new name", name, other.Key)
			}
		}
		values[registry.SecretID{Key: id}] = secretValue{name, key}
		return none, nil
	})
}

// RemoveKey deletes an encryption key, unless a remote names it or unused returns an error. That
// function fences the key in the volumes, and then looks for the data that needs it.
//
// The key is deleted only if the secrets have not changed during the search. Each new use of a key
// changes them, through putRemote or RetainKey.
func (s *Secrets) RemoveKey(ctx context.Context, id cluster.KeyID, unused func() error) error {
	r, err := s.groups.RegistryAt(ctx)
	if err != nil {
		return err
	}
	version, searched := r.Secrets().Version, r.Volumes()
	// The search means nothing while a remote still makes new data with the key.
	if err := checkNoRemote(r, id); err != nil {
		return err
	}
	if err := unused(); err != nil {
		return err
	}
	return s.update(ctx, func(r registry.View, values secretValues) (none registry.Remote, _ error) {
		for _, old := range searched {
			if now, ok := r.Volume(old.ID); ok && now.Pool != old.Pool { // both pools may have skipped it
				return none, cluster.EAGAIN.Errorf("volume %s moved to another pool during the check: retry", now.Name)
			}
		}
		if err := checkNoRemote(r, id); err != nil {
			return none, err
		}
		// The key is already gone if the reply to an earlier attempt was lost.
		if _, exists := values[registry.SecretID{Key: id}]; exists && r.Secrets().Version != version {
			return none, cluster.EAGAIN.Errorf("a key, a remote or a backup job changed during the check: retry")
		}
		delete(values, registry.SecretID{Key: id})
		return none, nil
	})
}

// RetainKey fails with ENOENT if an encryption key was removed, and otherwise makes any RemoveKey
// that is in progress fail. The caller must first record its use where a later one finds it.
func (s *Secrets) RetainKey(ctx context.Context, id cluster.KeyID) error {
	return s.update(ctx, func(_ registry.View, values secretValues) (none registry.Remote, _ error) {
		return none, values.checkKey(id)
	})
}

// checkKey returns ENOENT unless id is 0 or names a key.
func (values secretValues) checkKey(id cluster.KeyID) error {
	if _, ok := values[registry.SecretID{Key: id}]; !ok && id != 0 {
		return cluster.ENOENT.Errorf("the encryption key %v was removed", id)
	}
	return nil
}

func checkNoRemote(r registry.View, id cluster.KeyID) error {
	for _, remote := range r.Remotes() {
		if remote.KeyID == id {
			return cluster.ECONFLICT.Errorf("remote %s encrypts with this key: give it another with `hawser remote set --key`", remote.Name)
		}
	}
	return nil
}

// putRemote stores a remote, and moves its Keys to the secrets.
func (s *Secrets) putRemote(ctx context.Context, remote registry.Remote) error {
	credentials := remote.Keys
	remote.Keys, remote.Sealed = registry.RemoteKeys{}, remote.Sealed || credentials != registry.RemoteKeys{}
	return s.update(ctx, func(r registry.View, values secretValues) (registry.Remote, error) {
		if err := values.checkKey(remote.KeyID); err != nil {
			return remote, err
		}
		id, value := registry.SecretID{Remote: remote.ID}, encodeCredentials(credentials)
		switch stored, _ := r.Remote(remote.ID); {
		case !remote.Sealed:
			delete(values, id)
		case credentials == registry.RemoteKeys{}:
		case stored.Version >= remote.Version && !bytes.Equal(values[id].bytes, value):
			return remote, cluster.ECONFLICT // PutRemote would take this for a repetition
		default:
			values[id] = secretValue{bytes: value}
		}
		return remote, nil
	})
}

// update applies edit, and encrypts the secrets for all members whose keys are known or reported.
// Without an edit, it commits nothing unless that changes the holders.
func (s *Secrets) update(ctx context.Context, edit secretEdit, reported ...cluster.TrustedNode) error {
	for {
		c, err := s.prepare(ctx, edit, reported)
		if c == nil || err != nil {
			return err
		}
		if len(c.AppendTo(nil)) > registry.MaxSecretsBytes {
			return cluster.ENOSPC.Errorf("the credentials and keys are limited to %d bytes in all: remove unused remotes or keys", registry.MaxSecretsBytes)
		}
		if _, err := s.groups.propose0(ctx, c); !errors.Is(err, cluster.ESTALE) {
			return err
		}
	}
}

// prepare returns the command for one attempt of update, or nil if none is needed.
func (s *Secrets) prepare(ctx context.Context, edit secretEdit, reported []cluster.TrustedNode) (*registry.SetSecrets, error) {
	r, err := s.groups.RegistryAt(ctx)
	if err != nil {
		return nil, err
	}
	old, trust := r.Secrets(), r.Trust()
	switch {
	case edit == nil && old.Version == 0:
		return nil, nil
	case edit != nil && trust.Version == 0:
		reported = s.reportedKeys(ctx, r)
	}
	nodes := currentNodes(r)
	c := &registry.SetSecrets{Previous: old.Version, TrustVersion: trust.Version, Holders: wantedHolders(nodes, old.Holders, slices.Concat(trust.Nodes, reported))}
	values, err := s.open(old)
	switch {
	case err == nil && edit == nil && slices.EqualFunc(c.Holders, old.Holders, sameHolder):
		return nil, nil
	case err == nil:
		values = maps.Clone(values)
	case anyMember(nodes, old.Holders) && (edit == nil || trust.Version > 0 || anyKept(c.Holders, old.Holders)):
		return nil, cluster.EAGAIN.Errorf("node %s cannot decrypt the cluster's secrets yet: retry, or start the other nodes", s.cfg.Self)
	default:
		// No member was a holder, or an administrator stores a secret after all holders have lost their keys.
		values = secretValues{}
		for _, item := range old.Items {
			values[item.SecretID] = secretValue{name: item.Name}
		}
	}
	if edit != nil {
		if c.Remote, err = edit(r, values); err != nil {
			return nil, err
		}
		if err := s.checkMajority(c.Holders); err != nil {
			return nil, err
		}
	}
	c.Items, err = sealSecrets(c.Holders, values)
	return c, err
}

// reportedKeys asks the nodes of an open cluster for their keys, which they create if needed.
func (s *Secrets) reportedKeys(ctx context.Context, r registry.View) (keys []cluster.TrustedNode) {
	ctx, cancel := context.WithTimeout(ctx, announceTimeout)
	defer cancel()
	replies, _ := s.trust.survey(ctx, currentNodeIDs(r), trustRequest{Key: true}) // the others ask later
	for _, a := range replies {
		keys = append(keys, a.Own)
	}
	return keys
}

// wantedHolders returns an entry for each node whose key is known. A key in keys overrides later
// ones, and that of an old holder.
func wantedHolders(nodes []registry.Node, old []registry.SecretHolder, keys []cluster.TrustedNode) (holders []registry.SecretHolder) {
	type member struct {
		id          cluster.NodeID
		incarnation registry.UUID
	}
	known := map[member][]byte{}
	for _, h := range old {
		known[member{h.Node, h.Incarnation}] = h.Key
	}
	for _, k := range slices.Backward(keys) {
		if incarnation, err := parseUUID(k.Incarnation); err == nil {
			known[member{k.ID, incarnation}] = k.Key
		}
	}
	for _, n := range nodes {
		if key, ok := known[member{n.ID, n.Incarnation}]; ok {
			holders = append(holders, registry.SecretHolder{Node: n.ID, Incarnation: n.Incarnation, Key: key})
		}
	}
	return holders
}

func sameHolder(a, b registry.SecretHolder) bool {
	return a.Node == b.Node && a.Incarnation == b.Incarnation && bytes.Equal(a.Key, b.Key)
}

func isHolder(holders []registry.SecretHolder, n registry.Node) bool {
	return slices.ContainsFunc(holders, func(h registry.SecretHolder) bool { return h.Node == n.ID && h.Incarnation == n.Incarnation })
}

func anyMember(nodes []registry.Node, holders []registry.SecretHolder) bool {
	return slices.ContainsFunc(nodes, func(n registry.Node) bool { return isHolder(holders, n) })
}

// anyKept reports whether an old holder may still have its key.
func anyKept(wanted, old []registry.SecretHolder) bool {
	return slices.ContainsFunc(wanted, func(w registry.SecretHolder) bool {
		return slices.ContainsFunc(old, func(o registry.SecretHolder) bool { return sameHolder(w, o) })
	})
}

// checkMajority returns an error unless every quorum of group 0 includes a holder.
func (s *Secrets) checkMajority(holders []registry.SecretHolder) error {
	zero, err := s.groups.group0()
	if err != nil {
		return err
	}
	members, err := group.DecodeMembers(zero.machine.Configuration())
	if err != nil {
		return err
	}
	var voters int
	var missing []cluster.NodeID
	for _, m := range members {
		if !m.Voter {
			continue
		}
		if voters++; !slices.ContainsFunc(holders, func(h registry.SecretHolder) bool { return h.Node == m.ID }) {
			missing = append(missing, m.ID)
		}
	}
	if 2*len(missing) >= voters {
		return cluster.EAGAIN.Errorf("too few nodes could keep the secret, because %v did not send their keys: check that they are up and can write to node.data", missing)
	}
	return nil
}

// PutRemote commits registry.PutRemote. It stores r.Keys among the Secrets instead of in the
// remote's record. If they are empty and r is Sealed, the stored ones stay.
func (n *Node) PutRemote(ctx context.Context, r registry.Remote) error {
	return n.secrets.putRemote(ctx, r)
}
