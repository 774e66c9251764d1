package failover

import (
	"context"
	"encoding/json"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/internal/wait"
)

// A client with state in a moved volume must be told to follow it; see state/leasemoved.go. Only the volume knows
// those clients, and the old pool no longer has it. So the front-ends of the new pool keep reminding the old ones.
// Nothing is stored for that, and a lost reminder is simply repeated.

const (
	// msgRemind carries a reminder in JSON. Never change the value.
	msgRemind = "clients with state in a moved volume"
	// remindEvery is the pause between two rounds of reminders, and the limit on the time for one reminder.
	remindEvery = 5 * time.Second
)

// A reminder lists the clients of one identity whose migrants have state in a volume.
type reminder struct {
	Volume  cluster.VolumeID `json:"volume"`
	Clients []uint64         `json:"clients"`
}

// runReminders sends the reminders of the volumes that have moved to this pool, until the front-end ends.
func (f *FrontEnd) runReminders() {
	for wait.Sleep(f.ctx, remindEvery) {
		r, err := f.cfg.Member.Registry()
		if err != nil {
			return
		}
		for _, v := range f.cfg.Member.Volumes() {
			if info := v.Record(); info.Move.Step > 0 && !info.Move.Paused() && f.sendsReminders(r, v) {
				f.remindOf(r, v, info.Pool)
			}
		}
	}
}

// sendsReminders reports whether this node leads a volume, or else whether the leader has no front-end that could send them.
func (f *FrontEnd) sendsReminders(r registry.View, v *member.Volume) bool {
	id, _ := v.Group.Leader()
	leader, ok := r.Node(id)
	return ok && (leader.ID == f.cfg.Self || !leader.Roles.Has(registry.RoleNFS))
}

func (f *FrontEnd) remindOf(r registry.View, v *member.Volume, pool string) {
	for identity, clients := range formerHolders(r, v.View()) {
		id, ok := r.Identity(identity)
		if !ok || !id.Serving || r.IdentityPool(id) == pool {
			continue
		}
		body, _ := json.Marshal(reminder{v.Info.ID, clients}) // this type always encodes
		ctx, cancel := context.WithTimeout(f.ctx, remindEvery)
		err := f.cfg.Member.Tell(ctx, id.Node, member.Message{Kind: msgRemind, Identity: identity, Body: body})
		cancel()
		if err != nil {
			f.cfg.Logger.Debug("failed to remind a front-end of a move; will retry", "volume", v.Name(), "node", id.Node, "err", err)
		}
	}
}

// formerHolders returns, by identity, the former ids of the migrants that have state in a volume. It leaves out those without a lease.
func formerHolders(r registry.View, v volume.View) map[cluster.IdentityID][]uint64 {
	holders := map[cluster.IdentityID][]uint64{}
	for migrant, ok := v.NextMigrant(0); ok; migrant, ok = v.NextMigrant(migrant + 1) {
		for _, e := range v.MigrantEntries(migrant) {
			if _, leased := r.Client(e.Former); leased {
				identity := cluster.ClientIdentity(e.Former)
				holders[identity] = append(holders[identity], e.Former)
			}
		}
	}
	return holders
}

func (f *FrontEnd) receiveReminder(m *member.Message) error {
	var q reminder
	if err := json.Unmarshal(m.Body, &q); err != nil {
		return cluster.EINVAL.Errorf("malformed %q message", m.Kind)
	}
	if s := f.serving(m.Identity); s != nil {
		s.program.Remind(q.Volume, q.Clients)
	}
	return nil
}
