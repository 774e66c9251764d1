package sim

import (
	"math"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// changeQuotas sets, counts and removes quotas, and gives shared files to users whose limits
// refuse some writes. After each command, checkStates compares all counters with a recount.
func (c *client) changeQuotas(t *task) {
	w := c.w
	for !w.settling {
		t.sleep(w.between(time.Millisecond, 20*time.Millisecond))
		c.anyFile(t, func(t *task, fe *frontEnd, ino cluster.Ino) error {
			_, _, err := fe.propose(t, w.quotaCommand(ino))
			return err
		})
		w.checkStates()
	}
	w.clientsDone++
}

func (w *World) quotaCommand(ino cluster.Ino) fsm.Body {
	user := volume.QuotaTarget{Kind: volume.QuotaUser, ID: 1 + w.rng.Uint64N(2)}
	switch w.rng.IntN(5) {
	case 0:
		return volume.SetQuota{Target: user, Limits: volume.Limits{Hard: volume.Usage{Bytes: w.rng.Uint64N(2 * maxFile)}}}
	case 1:
		return volume.RemoveQuota{Target: user}
	case 2:
		return volume.SetAttr{Ino: ino, Attr: cluster.SetAttr{Mask: cluster.SetUID, UID: uint32(user.ID)}}
	case 3:
		return volume.Punch{Ino: ino, Off: w.rng.Uint64N(maxFile / 2), Len: maxFile / 4, Extend: true, Reserve: true, Capacity: math.MaxUint64}
	}
	return volume.CountQuotas{}
}
