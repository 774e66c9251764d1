package member

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/pki"
	"github.com/hawserfs/hawser/internal/wait"
)

// membership creates and joins clusters, admits and removes nodes and stores, and keeps
// their records and the groups' voters current.
type membership struct {
	*env
	replicas  *replicas
	local     *nodeFile
	groups    *groupSet
	locator   *locator
	keys      *keyring
	trust     *trustSync
	opener    *groupOpener
	leader    *leadership
	health    *health
	lifecycle *volumeLifecycle
	metadata  *Metadata
	secrets   *Secrets

	admission sync.Mutex    // serializes Init and Join
	removing  chan struct{} // admits one checked removal at a time
}

// VolumeMain is the name of the volume that Init creates.
const VolumeMain = "main"

// Init implements [Node.Init] and [Security.Init].
func (ms *membership) Init(ctx context.Context, name string, class cluster.Class, secure bool) error {
	ms.admission.Lock()
	defer ms.admission.Unlock()
	id := ms.local.get()
	if id.Cluster != "" && !id.Founder {
		return errors.New("this node has already joined or started to join a cluster: see `hawser status`; to finish joining, run `hawser cluster join ADDRESS` again")
	}
	if name == "" {
		return cluster.EINVAL.Errorf("the cluster needs a name")
	}
	if id.Cluster == "" {
		id.Cluster, id.Founder = newUUID(), true
		id.Level = cmp.Or(ms.cfg.InitialLevel, cluster.NewestLevel)
		if secure {
			if err := ms.foundTrust(&id); err != nil {
				return err
			}
		}
		if err := ms.become(id); err != nil {
			return err
		}
	}
	if secure && id.Trust.Version == 0 {
		return errors.New("this node has already created an open cluster: convert it with `hawser cluster secure`")
	}
	if err := ms.keys.adopt(id.Trust); err != nil {
		return err
	}
	if err := ms.opener.openZero(); err != nil {
		return err
	}
	if zero, err := ms.groups.group0(); err == nil {
		if _, lost := zero.group.CatchingUp(); lost {
			return errors.New("this node has already created a cluster and has lost its records: start the other nodes, which will restore them; " +
				"to create another cluster, give the node other directories in node.data and node.disks")
		}
	}
	r, err := ms.groups.RegistryAt(ctx)
	if err != nil {
		return err
	}
	if c, ok := r.Cluster(); ok {
		if len(r.Volumes()) > 0 { // main was created, even if it was deleted since
			return fmt.Errorf("this node is already a member of cluster %q", c.Name)
		}
	} else {
		var key [32]byte
		// crypto/rand.Read never fails.
		_, _ = rand.Read(key[:])
		uuid, err := parseUUID(id.Cluster)
		if err != nil {
			return err
		}
		if _, err := ms.groups.propose0(ctx, &registry.InitCluster{UUID: uuid, Name: name, Key: key}); err != nil {
			return err
		}
	}
	if _, err := ms.groups.propose0(ctx, &registry.RaiseLevel{Level: id.Level}); err != nil {
		return err
	}
	if id.Trust.Version > 0 {
		// ESTALE means that an earlier attempt committed it.
		if _, err := ms.groups.propose0(ctx, &registry.SetTrust{Trust: id.Trust}); err != nil && !errors.Is(err, cluster.ESTALE) {
			return err
		}
	}
	if err := ms.admit(ctx, ms.health.beat()); err != nil {
		return err
	}
	// Before main exists, in case another node joins at this moment.
	if err := ms.replicas.ledger.SetJoined(0); err != nil {
		return err
	}
	if _, err := ms.lifecycle.CreateVolume(ctx, VolumeMain, class, ms.metadata.pool()); err != nil {
		return err
	}
	return ms.Ready(ctx)
}

// foundTrust gives the founder of a secure cluster its first trust record.
func (ms *membership) foundTrust(id *identity) error {
	_, own, err := ms.keys.own()
	if err != nil {
		return err
	}
	id.Trust, err = pki.NewTrust(cluster.TLSRequired, own)
	id.Trust.CreatedSecure = true
	return err
}

// checkJoin returns an error if this node must not try to join through addr.
func (ms *membership) checkJoin(addr string) error {
	if err := ms.locator.checkNotClone(); err != nil {
		return err
	}
	if host, port, err := net.SplitHostPort(addr); err != nil || host == "" || port == "" {
		return cluster.EINVAL.Errorf("%q is not a valid address: use HOST:PORT, the listen.peer of a member", addr)
	}
	if addr == ms.cfg.PeerAddr {
		return cluster.EINVAL.Errorf("%s is this node itself: give the address of a member, or create a cluster with `hawser cluster init`", addr)
	}
	return nil
}

// join implements [Node.Join] and, with replace, [Node.Replace].
func (ms *membership) join(ctx context.Context, addr string, replace bool) error {
	ms.admission.Lock()
	defer ms.admission.Unlock()
	if err := ms.checkJoin(addr); err != nil {
		return err
	}
	if ms.local.Member() {
		return ms.joinAgain(ctx, addr)
	}
	if err := ms.checkLevelAt(ctx, addr); err != nil {
		return err
	}
	answer, err := ms.requestJoin(ctx, addr, replace)
	if err != nil {
		return fmt.Errorf("failed to join through %s: %w", addr, err)
	}
	return ms.finishJoin(ctx, answer, cluster.Trust{})
}

// finishJoin records that the cluster has admitted this node, and starts its groups.
func (ms *membership) finishJoin(ctx context.Context, answer reply, trust cluster.Trust) error {
	if err := ms.cfg.checkJoinedLevel(max(answer.Level, cluster.Level1)); err != nil {
		return fmt.Errorf("%w; the cluster has recorded this node, so remove it with `hawser node remove`, and move its node.data aside", err)
	}
	id := ms.local.get()
	id.Cluster, id.Recovery, id.Peers = answer.Cluster, answer.Recovery, answer.Peers
	id.Level, id.Required, id.Trust = answer.Level, answer.Required, trust
	if err := ms.become(id); err != nil {
		return err
	}
	if err := ms.keys.adopt(trust); err != nil {
		return err
	}
	if err := ms.opener.openZero(); err != nil {
		return err
	}
	if err := ms.Ready(ctx); err != nil {
		return err
	}
	ms.secrets.fetch(ctx)
	ms.awaitVoters(ctx)
	return nil
}

// joinAgain is Join for a node whose node.json already names a cluster. Either it is a full
// member, or an earlier Join was interrupted.
func (ms *membership) joinAgain(ctx context.Context, addr string) error {
	if r, err := ms.groups.Registry(); err == nil {
		if done, err := ms.locator.introduce(ctx, r, addr); done || err != nil {
			return err
		}
		if c, ok := r.Cluster(); ok {
			// The request fails if addr belongs to another cluster or to none.
			if _, err := ms.requestJoin(ctx, addr, false); err != nil {
				return fmt.Errorf("this node is already a member of cluster %q; failed to verify that %s belongs to it: %w", c.Name, addr, err)
			}
			return ms.resumeJoin(ctx)
		}
	}
	founder := ms.local.get().Founder
	if founder {
		return errors.New("this node has started to create its own cluster: finish with `hawser cluster init`, or give the node other directories in node.data and node.disks first")
	}
	if err := ms.opener.openZero(); err != nil {
		return err
	}
	return ms.resumeJoin(ctx)
}

// resumeJoin waits for what an interrupted join has not waited for.
func (ms *membership) resumeJoin(ctx context.Context) error {
	if err := ms.Ready(ctx); err != nil {
		return err
	}
	ms.awaitVoters(ctx)
	return nil
}

// become records the membership in node.json. This comes first, so that a node can resume after
// a crash at any later step.
func (ms *membership) become(id identity) error {
	return ms.local.update(func(current *identity) { *current = id })
}

// askTimeout bounds a node's reply to a join or to another administrative request.
const askTimeout = 15 * time.Second

// joinAddressAdvice follows the error of a join that has reached no member.
const joinAddressAdvice = "ADDRESS must be the listen.peer of a running member; " +
	"if that is a loopback address, as by default, set it to one on the network and restart the member"

// requestJoin asks the node at addr, and then the leader that it names, to admit this node. If
// that leader is unreachable, it asks addr again, since a new one may be elected soon.
func (ms *membership) requestJoin(ctx context.Context, addr string, replace bool) (reply, error) {
	b := ms.health.beat()
	at := addr
	for {
		askCtx, cancel := context.WithTimeout(ctx, askTimeout)
		answer, err := ms.ask(askCtx, at, request{Join: &b, Replace: replace})
		cancel()
		var remote *peer.RemoteError
		switch {
		case err == nil && answer.Cluster != "":
			return answer, nil
		case ctx.Err() != nil:
			return reply{}, fmt.Errorf("the cluster has no reachable leader (%w): a quorum of its nodes must be up and connected", ctx.Err())
		case err == nil && answer.Leader != "" && at == addr:
			at = answer.Leader
			continue
		case errors.As(err, &remote) && (at == addr || !errors.Is(err, cluster.EAGAIN)):
			return reply{}, err // the request arrived and was refused
		case errors.Is(err, peer.ErrRefused) && at == addr:
			return reply{}, err // the address is right, and the node says what is wrong
		case err != nil && at == addr:
			return reply{}, fmt.Errorf("%w: %s", err, joinAddressAdvice)
		}
		at = addr
		wait.Sleep(ctx, 200*time.Millisecond)
	}
}

// leaderlessAfter is how many heartbeat timeouts Ready gives the volumes to elect leaders.
const leaderlessAfter = 5

// Ready implements [Node.Ready].
func (ms *membership) Ready(ctx context.Context) error {
	if !ms.local.Member() {
		return ErrNotMember
	}
	err := ms.groups.until(ctx, "the cluster's records to arrive", func() bool {
		zero, err := ms.groups.group0()
		if err != nil {
			return false
		}
		r, err := ms.groups.Registry()
		if err != nil {
			return false
		}
		_, led := zero.group.Leader()
		_, known := r.Node(ms.cfg.Self)
		return led && known && len(r.Volumes()) > 0
	})
	if err != nil {
		return err
	}
	r, err := ms.groups.RegistryAt(ctx)
	if err != nil {
		return err
	}
	ms.lifecycle.notifyVolumes() // Node.Volumes must include a volume that has just moved here
	giveUp := time.Now().Add(leaderlessAfter * max(ms.cfg.HeartbeatTimeout, time.Second))
	for _, v := range volumesOf(r, r.NodePool(ms.cfg.Self)) {
		if err := ms.lifecycle.waitVolume(ctx, v.ID, giveUp); err != nil {
			return err
		}
	}
	return nil
}

// admit records a node and its stores. It refuses a known name with a different incarnation,
// because that node would vote without the log that it acknowledged. The name of a removed node
// may be reused once no group lists it.
func (ms *membership) admit(ctx context.Context, b heartbeat) error {
	r, err := ms.groups.RegistryAt(ctx)
	if err != nil {
		return err
	}
	record, err := nodeRecord(b)
	if err != nil {
		return err
	}
	known, ok := r.Node(b.Node)
	switch {
	case !ok || known.Incarnation == record.Incarnation && known.State != registry.NodeRemoved:
	case known.Incarnation == record.Incarnation:
		return cluster.EPERM.Errorf("node %q was removed from the cluster: stop it, move its node.data aside but keep its data disks in place, and join again", b.Node)
	case known.State == registry.NodeRemoved:
		if err := ms.checkRemoved(ctx, b.Node); err != nil {
			return err
		}
		record.Rejoin, record.KeepPredecessor = true, true
	default:
		return cluster.EEXIST.Errorf("node %q already exists with a different data directory: if node.data is not mounted, mount it; if that node is lost, replace it with `hawser node replace`; otherwise give the new node another name", b.Node)
	}
	if err := ms.checkRelease(r, b); err != nil {
		return err
	}
	if err := checkStoresFit(r, b); err != nil {
		return err
	}
	if err := ms.checkReachable(ctx, b); err != nil {
		return err
	}
	record.Pool = b.Pool
	if _, err := ms.groups.propose0(ctx, record); err != nil {
		return err
	}
	for _, s := range b.Stores {
		if s.Opening != "" {
			continue // updateRecords registers it once it is open
		}
		uuid, _ := parseUUID(s.UUID) // putStore reports an invalid one
		if known, _ := r.StoreByUUID(uuid); known.State == registry.StoreRemoved {
			continue // its record cannot change, which is no reason to refuse its node
		}
		if err := ms.putStore(ctx, b.Node, s); err != nil {
			return err
		}
	}
	ms.groups.wakeReconciler()
	return nil
}

// checkRelease refuses a joining node whose release is too old for the cluster.
func (ms *membership) checkRelease(r registry.View, b heartbeat) error {
	if required := max(r.Level(), ms.local.required()); b.Supported < required {
		return cluster.EVERSION.Errorf("node %q supports feature level %d and the cluster requires %d; upgrade that node", b.Node, b.Supported, required)
	}
	return nil
}

// checkRemoved returns an error if group 0 or a volume of its pool still lists a removed node as a
// member. A nil result stays true, because a removed node is never added to a group and applied
// configurations are never undone.
func (ms *membership) checkRemoved(ctx context.Context, id cluster.NodeID) error {
	r, err := ms.groups.RegistryAt(ctx)
	if err != nil {
		return err
	}
	zero, err := ms.groups.group0()
	if err != nil {
		return err
	}
	counted := func(g cluster.GroupID, members []group.Member) error {
		if slices.ContainsFunc(members, func(m group.Member) bool { return m.ID == id }) {
			return cluster.EAGAIN.Errorf("group %d still lists the removed node %q as a member: check that a quorum of its other voters is up, then retry", g, id)
		}
		return nil
	}
	members, err := group.DecodeMembers(zero.machine.Configuration())
	if err == nil {
		err = counted(cluster.ClusterGroup, members)
	}
	if err != nil {
		return err
	}
	return ms.metadata.inspectPool(ctx, r, r.NodePool(id), func(info registry.Volume, s volumeState) error { return counted(info.ID, s.Members) })
}

// nodeRecord returns the command that records a node as its heartbeat describes it.
func nodeRecord(b heartbeat) (*registry.PutNode, error) {
	incarnation, err := parseUUID(b.Incarnation)
	return &registry.PutNode{
		ID: b.Node, Incarnation: incarnation, PeerAddr: b.PeerAddr, NFSAddr: b.NFSAddr, Roles: b.Roles, Rack: b.Rack,
	}, err
}

// putStore records a store of a node.
func (ms *membership) putStore(ctx context.Context, node cluster.NodeID, s StoreReport) error {
	record, err := storeRecord(node, s)
	if err != nil {
		return err
	}
	_, err = ms.groups.propose0(ctx, record)
	return err
}

// storeRecord returns the command that records a store of a node.
func storeRecord(node cluster.NodeID, s StoreReport) (*registry.PutStore, error) {
	uuid, err := parseUUID(s.UUID)
	if err != nil {
		return nil, err
	}
	state := registry.StoreUp
	if s.Failed {
		state = registry.StoreFailed
	}
	return &registry.PutStore{UUID: uuid, Node: node, Capacity: s.Capacity, Used: s.Used, State: state, Disk: s.Disk}, nil
}

// serveJoin admits a node and fills in the reply.
func (ms *membership) serveJoin(ctx context.Context, b heartbeat, replace bool, a *reply) error {
	r, err := ms.groups.RegistryAt(ctx)
	if err != nil {
		return err
	}
	t := r.Trust()
	if key, _ := t.Node(b.Node); t.Mode != cluster.TLSOff && key.Incarnation != b.Incarnation {
		return cluster.EPERM.Errorf("the cluster is being secured: finish `hawser cluster secure`, then join with --token")
	}
	if replace {
		if err := ms.vacate(ctx, b); err != nil {
			return err
		}
	}
	if err := ms.admit(ctx, b); err != nil {
		return err
	}
	return ms.describeCluster(a)
}

// describeCluster fills in the reply to an admitted node.
func (ms *membership) describeCluster(a *reply) error {
	r, err := ms.groups.Registry()
	if err != nil {
		return err
	}
	c, _ := r.Cluster()
	a.Level, a.Required = r.Level(), ms.local.required()
	a.Recovery = ms.local.get().Recovery
	a.Cluster, a.Name, a.Peers = c.ID(), c.Name, map[cluster.NodeID]string{}
	for _, node := range r.Nodes() {
		a.Peers[node.ID] = node.PeerAddr
	}
	return nil
}
