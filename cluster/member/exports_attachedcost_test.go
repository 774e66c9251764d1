package member

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// An attachCost counts what one change of the attachments costs each server.
type attachCost struct {
	commandBytes int
	applied      uint64 // records that the command has read or written
	refreshed    int    // records that the server has then read for its copy
}

// A meteredRegistry is group 0 on one server, with the server's copy of the attachments.
type meteredRegistry struct {
	fsm.Core
	t       *testing.T
	machine *fsm.Machine
	index   uint64
	local   exports.Attachments
	cost    attachCost
}

func (m *meteredRegistry) Apply(tx *fsm.Tx, index uint64, env *fsm.Envelope, body []byte) []byte {
	before := tx.Touched()
	defer func() { m.cost.applied += tx.Touched() - before }()
	return m.Core.Apply(tx, index, env, body)
}

func (m *meteredRegistry) Get(dst, key []byte) ([]byte, bool) {
	m.cost.refreshed++
	return m.machine.Reader().Get(dst, key)
}

func (m *meteredRegistry) Ascend(lower, upper []byte, fn func(key, value []byte) bool) {
	m.machine.Reader().Ascend(lower, upper, func(key, value []byte) bool {
		m.cost.refreshed++
		return fn(key, value)
	})
}

// change applies commands, refreshes the copy, and returns the cost of both.
func (m *meteredRegistry) change(commands ...fsm.Body) attachCost {
	m.t.Helper()
	m.cost = attachCost{}
	for _, c := range commands {
		m.index++
		m.cost.commandBytes += len(c.AppendTo(nil))
		results := m.machine.Apply([]cluster.Entry{{Index: m.index, Term: 1, Command: fsm.AppendCommand(nil, fsm.Envelope{Time: 1}, c)}})
		if _, err := fsm.SplitResult(results[0]); err != nil {
			m.t.Fatalf("%T: %v", c, err)
		}
	}
	if err := refreshAttachments(registry.View{Reader: m}, &m.local); err != nil {
		m.t.Fatal(err)
	}
	return m.cost
}

func workerNode(i int) registry.AttachedNode {
	addr := netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)})
	return registry.AttachedNode{Name: fmt.Sprint("worker-", i), Address: addr, Rule: addr.String() + "(no_root_squash,no_rdma,rw)"}
}

// attachWorkers returns the commands that attach a claim to the nodes in [first, end).
func attachWorkers(claim, first, end int) (commands []fsm.Body) {
	const limit = 300_000
	for ; first < end; first += registry.MaxAttachedNodes {
		c := &registry.Attach{
			Path: fmt.Sprintf("/main/claims/pvc-%036d/data", claim), Volume: 1, Ino: cluster.Ino(100 + claim),
			Limits: registry.AttachmentLimits{Claim: limit, Address: limit, Root: limit, Total: limit},
		}
		for i := first; i < min(end, first+registry.MaxAttachedNodes); i++ {
			c.Nodes = append(c.Nodes, workerNode(i))
		}
		commands = append(commands, c)
	}
	return commands
}

// TestAttachCostsTheSameAtAnySize attaches and detaches a node's 50th claim, first while it is the
// only node, and then among up to 5,000 that have the same 50 claims. The counts must not grow.
func TestAttachCostsTheSameAtAnySize(t *testing.T) {
	const claims = 50
	nodes := testtier.Pick(100, 5000)
	m := &meteredRegistry{Core: registry.New(), t: t}
	var err error
	if m.machine, err = fsm.Open(fsm.Options{Dir: "g0", FS: vfs.NewMem(), Core: m}); err != nil {
		t.Fatal(err)
	}
	defer m.machine.Close()
	m.change(&registry.InitCluster{UUID: registry.UUID{1}, Name: "c"})
	wantClaims := func(node, want int) {
		t.Helper()
		if list, _ := m.local.At(workerNode(node).Address); len(list) != want {
			t.Fatalf("node %d has %d claims, want %d", node, len(list), want)
		}
	}
	measure := func(claim int) (costs [2]attachCost) {
		attach := attachWorkers(claim, 0, 1)[0].(*registry.Attach)
		costs[0] = m.change(attach)
		wantClaims(0, claims)
		costs[1] = m.change(&registry.Detach{Path: attach.Path, Nodes: attach.Nodes})
		wantClaims(0, claims-1)
		return costs
	}
	for claim := range claims - 1 {
		m.change(attachWorkers(claim, 0, 1)...)
	}
	m.change(attachWorkers(claims, 1, 2)...) // so that the measured claim has a neighbour both times
	alone := measure(claims)

	var others []fsm.Body
	for claim := range claims {
		others = append(others, attachWorkers(claim+2, 2, nodes)...)
	}
	m.change(others...) // more than the recorded changes, so the copy is loaded again
	wantClaims(nodes-1, claims)
	crowded := measure(claims + 1)
	t.Logf("attach and detach, alone: %+v; among %d attachments: %+v", alone, registry.View{Reader: m}.AttachmentCount(), crowded)
	for i, c := range crowded {
		const tombstones = 2
		if c.commandBytes != alone[i].commandBytes || c.applied > alone[i].applied+tombstones || c.refreshed != alone[i].refreshed {
			t.Errorf("the cost grew from %+v to %+v", alone[i], c)
		}
	}
}
