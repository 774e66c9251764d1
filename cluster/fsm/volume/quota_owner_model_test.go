package volume

import (
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// An ownerModel follows the limits and grace periods of user 1 or group 1. Unlike the state
// machine, it updates the periods after every command.
type ownerModel struct {
	target   QuotaTarget
	defaults DefaultQuota
	own      *Limits
	used     [2]uint64       // bytes and inodes
	ends     [2]cluster.Time // of the grace periods
}

func usageFields(u Usage) [2]uint64 { return [2]uint64{u.Bytes, u.Inodes} }

func (o *ownerModel) limits() Limits {
	if o.own != nil {
		return *o.own
	}
	return o.defaults.Limits
}

// configure applies a command to the settings, and reports whether the grace periods begin again.
func (o *ownerModel) configure(b fsm.Body) (restart bool) {
	soft := o.limits().Soft
	switch c := b.(type) {
	case SetQuota:
		if c.Target == o.target {
			o.own = &c.Limits
		}
	case RemoveQuota:
		if c.Target == o.target {
			o.own = nil
		}
	case SwapDefaultQuota:
		if c.Owners == o.target.Kind {
			restart = c.New.Soft != o.defaults.Soft || c.New.Grace != o.defaults.Grace
			o.defaults = c.New
		}
	}
	return restart || o.limits().Soft != soft
}

// follow checks the quota after a command that has succeeded. Limits apply only if enforced is set.
func (o *ownerModel) follow(t *testing.T, v View, b fsm.Body, now cluster.Time, enforced bool) {
	restart, q := o.configure(b), v.Quota(o.target)
	hard, soft := usageFields(o.limits().Hard), usageFields(o.limits().Soft)
	for i, used := range usageFields(q.Used) {
		forbidden := hard[i] != 0 && used > hard[i] || o.ends[i] != 0 && now >= o.ends[i]
		if enforced && forbidden && used > o.used[i] {
			t.Fatalf("%T%+v has raised the usage to %+v, against %+v", b, b, q.Used, *o)
		}
		if o.defaults.Grace == 0 || soft[i] == 0 || used <= soft[i] {
			o.ends[i] = 0
		} else if o.ends[i] == 0 || restart {
			o.ends[i] = now + cluster.Time(o.defaults.Grace)
		}
		o.used[i] = used
	}
	if q.Limits != o.limits() || q.GraceEnds != (GraceTimes{o.ends[0], o.ends[1]}) {
		t.Fatalf("after %T%+v: got %+v, want %+v", b, b, q, *o)
	}
}
