package registry

import (
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// A meteredCore counts the records that the last command of each kind touched.
type meteredCore struct {
	core
	touched map[fsm.Kind]uint64
}

func (c meteredCore) Apply(tx *fsm.Tx, index uint64, env *fsm.Envelope, body []byte) []byte {
	before := tx.Touched()
	defer func() { c.touched[env.Kind] = tx.Touched() - before }()
	return c.core.Apply(tx, index, env, body)
}

// laterExamples has the kinds that examples lacks. They run after those.
var laterExamples = []fsm.Body{
	&SetPoolDNSName{Pool: "a", DNSName: "a.example"},
	&SetNodePool{ID: "m1", Pool: "a"},
	&MoveVolume{ID: 3, Phase: MoveCopying, To: "a"},
	&AdoptVolume{ID: 3},
	&StopVolume{VolumeStep: VolumeStep{3, 2}},
	&OfferReplicas{VolumeStep: VolumeStep{3, 3}, Node: "m1", Replicas: []KeptReplica{{Index: 1}}},
	&ContinueVolume{VolumeStep: VolumeStep{3, 3}, Source: KeptReplica{Node: "m1", Index: 1}},
	&AcceptRecovery{VolumeStep: VolumeStep{3, 4}},
	&UpdateGrace{Host: LockHost{Identity: 1}},
	&DeleteVolume{ID: 2},
	&UndeleteVolume{ID: 2, Name: "back"},
	&DeleteVolume{ID: 2},
	&PurgeVolume{ID: 2, Now: true},
	&RaiseLevel{Level: cluster.NewestLevel},
	&AddAPIToken{APIToken{Name: "t"}},
	&RevokeAPIToken{Name: "t"},
	attach(claimA, machine("a", 1)),
	&Detach{Path: claimA.Path, Nodes: []AttachedNode{machine("a", 1)}},
	&PauseDeletions{Paused: true},
	&BeginMaintenance{Node: "m2", For: 1},
	&EndMaintenance{Node: "m2"},
	&SwapBackupRecord{BackupRecord{Name: "b", Data: []byte("x")}},
	&SetTrust{Trust: cluster.Trust{Version: 1}},
	&PutRemote{Remote{ID: 1, Version: 1, Name: "r", Bucket: "b"}},
	&SetSecrets{TrustVersion: 1, Remote: Remote{ID: 1, Version: 2, Name: "r", Bucket: "b"}},
}

// measure runs the examples in a registry with n more nodes, stores and volumes. Identities,
// client records, junctions and remotes have fixed limits.
func measure(t *testing.T, n int) map[fsm.Kind]uint64 {
	meter := meteredCore{touched: map[fsm.Kind]uint64{}}
	m, err := fsm.Open(fsm.Options{Dir: "g0", FS: vfs.NewMem(), Core: meter})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	f := &fixture{m: m}
	var log, removals []fsm.Body
	for _, c := range examples {
		switch c.(type) {
		case *RemoveNode:
			removals = append(removals, c)
		case *PurgeIdentity:
			log = append(log, &AssignIdentity{ID: 1, Epoch: 1, Clean: true}, &PurgeIdentity{ID: 1, Epoch: 2})
		default:
			log = append(log, c)
		}
	}
	var growth []fsm.Body
	for i := range n {
		id := cluster.NodeID(fmt.Sprint("m", i))
		growth = append(growth, &PutNode{ID: id, PeerAddr: "a:1", Roles: AllRoles}, &PutStore{UUID: UUID{1, byte(i)}, Node: id},
			&CreateVolume{Name: string(id), Class: cluster.Class{Copies: 1}, Voters: []cluster.NodeID{id}})
	}
	for _, c := range slices.Concat(log[:1], growth, log[1:], laterExamples, removals) {
		if _, err := f.do(c); err != nil {
			t.Errorf("%T: %v", c, err)
		}
	}
	for _, c := range []fsm.Body{
		&AddJunction{Parent: 3, Target: 4, Path: "/j", Dirs: []JunctionDir{{Ino: 2}}},
		&AdvanceJunction{ID: f.index + 1, State: JunctionActive},
	} {
		if _, err := f.do(c); err != nil {
			t.Errorf("%T: %v", c, err)
		}
	}
	if _, err := f.do(&RemoveIfUnchanged{Node: "m0", Digest: View{Reader: m.Reader()}.MembersDigest()}); err != nil {
		t.Errorf("RemoveIfUnchanged: %v", err)
	}
	return meter.touched
}

func TestEveryCommandIsBounded(t *testing.T) {
	const few, many = 10, 200
	small, large := measure(t, few), measure(t, many)
	// A checked removal reads each node and each store once, and nothing else that grows.
	small[KindRemoveIfUnchanged] += 2 * (many - few)
	for i, c := range commands {
		kind := fsm.Kind(i)
		switch _, ran := large[kind]; {
		case c.create == nil:
		case !ran:
			t.Errorf("%T is missing from laterExamples", c.create())
		case large[kind] > small[kind]+20:
			t.Errorf("%T touches %d records in a small cluster, and %d in a large one", c.create(), small[kind], large[kind])
		}
	}
}
