package member

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/wait"
)

const (
	syncSecretsEvery = time.Second
	// excludedAfter is how long a running node may be unable to decrypt the secrets before that is a problem.
	excludedAfter = 15 * time.Second
	// retryErasureAfter follows a failed erasure, because each attempt compacts the state.
	retryErasureAfter = 10 * time.Second
	// exposedAfter is how long credentials may remain in clear before that is a problem.
	exposedAfter = time.Minute
)

// run keeps this node among the holders and erases credentials that were stored in clear. On the
// leader of group 0, it also encrypts those, and keeps the holders in line with the members.
func (s *Secrets) run() {
	excludedSince := map[cluster.NodeID]time.Time{}
	var retryErasure time.Time
	protected := time.Now() // when this node last had nothing to encrypt or to erase
	for wait.Sleep(s.ctx, syncSecretsEvery) {
		zero, err := s.groups.group0()
		if err != nil {
			protected = time.Now()
			continue
		}
		r := registry.View{Reader: zero.machine.Reader()}
		record := r.Secrets()
		_, unreadable := s.open(record)
		s.noteExcluded(excludedSince, r, record, unreadable != nil)

		ctx, cancel := context.WithTimeout(s.ctx, proposeTimeout)
		switch {
		case unreadable != nil:
			err = runner.Expected(s.requestShare(ctx, r, record)) // Problems reports this node
		case zero.group.IsLeader():
			err = errors.Join(s.sealCredentials(ctx, r, record), s.updateHolders(ctx, r, record))
		}
		cancel()
		s.record(runner.Task{Name: "secret sharing"}, err)

		switch erased := record.ClearBefore <= s.local.get().Erased; {
		case erased && !slices.ContainsFunc(r.Remotes(), inClear):
			protected = time.Now()
		case !erased && time.Now().After(retryErasure):
			err := s.eraseHistory(zero, record)
			s.record(runner.Task{Name: "credential erasure"}, runner.Expected(err)) // Problems reports the credentials
			if err != nil {
				retryErasure = time.Now().Add(retryErasureAfter)
			}
		}
		s.exposed.Store(time.Since(protected) >= exposedAfter)
	}
}

// fetch makes a node that has just joined a holder, because the others may be removed next.
// After a failure, run retries and reports.
func (s *Secrets) fetch(ctx context.Context) {
	r, err := s.groups.Registry()
	if err != nil {
		return
	}
	record := r.Secrets()
	if _, err := s.open(record); err != nil && s.requestShare(ctx, r, record) == nil {
		_, _ = s.groups.RegistryAt(ctx) // applies the new record here
	}
}

// requestShare asks the holders to include this node. If none of them is a member any more, it
// marks the secrets as lost.
func (s *Secrets) requestShare(ctx context.Context, r registry.View, record registry.Secrets) error {
	_, own, err := s.keys.own()
	if err != nil {
		return err
	}
	for _, n := range currentNodes(r) {
		if n.ID == s.cfg.Self || n.State != registry.NodeUp || !isHolder(record.Holders, n) {
			continue
		}
		attempt, cancel := context.WithTimeout(ctx, announceTimeout)
		_, err := s.trust.survey(attempt, []cluster.NodeID{n.ID}, trustRequest{Share: &own})
		if cancel(); err == nil {
			return nil
		}
	}
	return s.update(ctx, nil, own)
}

// updateHolders follows the removal of a node, and changes of the trust record.
func (s *Secrets) updateHolders(ctx context.Context, r registry.View, record registry.Secrets) error {
	if record.Version == 0 || slices.EqualFunc(wantedHolders(currentNodes(r), record.Holders, r.Trust().Nodes), record.Holders, sameHolder) {
		return nil
	}
	return s.update(ctx, nil)
}

func inClear(r registry.Remote) bool { return r.Keys != registry.RemoteKeys{} }

// sealCredentials encrypts the credentials that were stored below feature level 6. It creates the
// record even if no remote has any now, because the log may hold earlier ones.
func (s *Secrets) sealCredentials(ctx context.Context, r registry.View, record registry.Secrets) error {
	remotes := r.Remotes()
	for _, remote := range remotes {
		if !inClear(remote) {
			continue
		}
		remote.Version++
		if err := s.putRemote(ctx, remote); err != nil {
			return err
		}
		record = r.Secrets()
	}
	if record.Version > 0 || !slices.ContainsFunc(remotes, func(r registry.Remote) bool { return !r.Reserved() }) {
		return nil
	}
	return s.update(ctx, func(registry.View, secretValues) (none registry.Remote, _ error) { return none, nil })
}

// eraseHistory removes credentials in clear from this node's log and state of group 0, once the
// current records have none.
func (s *Secrets) eraseHistory(zero *groupMember, record registry.Secrets) error {
	if err := zero.machine.Compact(s.ctx); err != nil {
		return err
	}
	if err := zero.group.EraseLogBefore(record.ClearBefore); err != nil {
		return err
	}
	s.log.Info("erased the unencrypted credentials of remotes from the Raft log")
	return s.local.update(func(id *identity) { id.Erased = record.ClearBefore })
}

// noteExcluded tracks since when running nodes cannot decrypt the secrets.
func (s *Secrets) noteExcluded(since map[cluster.NodeID]time.Time, r registry.View, record registry.Secrets, unreadable bool) {
	if len(record.Items) == 0 && len(since) == 0 {
		return
	}
	var long []cluster.NodeID
	now := map[cluster.NodeID]bool{}
	for _, n := range currentNodes(r) {
		excluded := n.State == registry.NodeUp && !isHolder(record.Holders, n) || n.ID == s.cfg.Self && unreadable
		if !excluded || len(record.Items) == 0 {
			continue
		}
		if now[n.ID] = true; since[n.ID].IsZero() {
			since[n.ID] = time.Now()
		} else if time.Since(since[n.ID]) >= excludedAfter {
			long = append(long, n.ID)
		}
	}
	maps.DeleteFunc(since, func(id cluster.NodeID, _ time.Time) bool { return !now[id] })
	s.excluded.Store(&long)
}

// Problems reports the nodes that cannot decrypt the secrets, and the secrets that are lost or still in clear.
func (s *Secrets) Problems() (list problem.List) {
	if s.exposed.Load() {
		list.Add(problem.Security, "", "node %s still stores credentials of remotes unencrypted: its log, or that of the leader of group 0, says why", s.cfg.Self)
	}
	if excluded := s.excluded.Load(); excluded != nil {
		for _, id := range *excluded {
			list.Add(problem.SecretsUnreadable, string(id), "node %s cannot decrypt the credentials and encryption keys, so it cannot use remotes or encrypted backups", id)
		}
	}
	r, err := s.groups.Registry()
	if err != nil {
		return list
	}
	for _, item := range r.Secrets().Items {
		switch remote, _ := r.Remote(item.Remote); {
		case len(item.Sealed) > 0:
		case item.Key != 0:
			list.Add(problem.SecretLost, item.Name, "the encryption key %s (%v) is lost, because no node could decrypt it", item.Name, item.Key)
		default:
			list.Add(problem.SecretLost, remote.Name, "the credentials of remote %s are lost, because no node could decrypt them", remote.Name)
		}
	}
	return list
}
