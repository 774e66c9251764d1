package group

import (
	"fmt"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v7/default-quota", volume.New, defaultQuotaCommands, describeDefaultQuotas})
}

// defaultQuotaCommands ends with a user in a grace period, and one who is exempt from the default.
func defaultQuotaCommands() [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: 12}
	limits := volume.Limits{Hard: volume.Usage{Bytes: 1 << 30, Inodes: 100}, Soft: volume.Usage{Bytes: 1 << 20, Inodes: 1}}
	for _, owners := range []volume.QuotaKind{volume.QuotaUser, volume.QuotaGroup} {
		l.add(volume.SwapDefaultQuota{Owners: owners, New: volume.DefaultQuota{Limits: limits, Grace: time.Hour}})
	}
	l.add(volume.CountQuotas{})
	l.add(volume.SetQuota{Target: volume.QuotaTarget{Kind: volume.QuotaUser, ID: 71}})
	for i := range uint32(4) {
		file := l.create(1, fmt.Sprint("owned", i), cluster.TypeRegular)
		l.add(volume.SetAttr{Ino: file, Attr: cluster.SetAttr{Mask: cluster.SetUID, UID: 70 + i%2}})
	}
	l.add(volume.SwapDefaultQuota{Owners: volume.QuotaGroup})
	return l.commands
}

func describeDefaultQuotas(m *fsm.Machine) string {
	v := volume.View{Reader: m.Reader()}
	text := fmt.Sprintf("%susers %v, groups %v\n", describeQuotas(m), v.DefaultQuota(volume.QuotaUser), v.DefaultQuota(volume.QuotaGroup))
	v.Quotas(func(q *volume.Quota) {
		text += fmt.Sprintf("%v %d: inherited %v grace ends %v\n", q.Kind, q.ID, q.Inherited, q.GraceEnds)
	})
	return text
}
