package group

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v4/quota", volume.New, quotaCommands, describeQuotas})
}

// quotaCommands counts the volume of the first two sets, and ends during another count.
func quotaCommands() [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: 12}
	limits := volume.Limits{Hard: volume.Usage{Bytes: 1 << 30, Inodes: 100}, Soft: volume.Usage{Bytes: 1 << 20, Inodes: 50}}
	for _, kind := range []volume.QuotaKind{volume.QuotaTree, volume.QuotaUser, volume.QuotaGroup, volume.QuotaEachChild} {
		l.add(volume.SetQuota{Target: volume.QuotaTarget{Kind: kind, ID: 1}, Limits: limits})
	}
	l.add(volume.CountQuotas{})
	home := l.create(1, "home", cluster.TypeDirectory)
	for _, name := range []string{"image", "deleted"} {
		file := l.create(home, name, cluster.TypeRegular)
		l.add(volume.Punch{Ino: file, Off: 10, Len: 100, Extend: true, Reserve: true, Capacity: 1000})
	}
	l.add(volume.Remove{Dir: home, Name: "deleted"})
	l.add(volume.RemoveQuota{Target: volume.QuotaTarget{Kind: volume.QuotaTree, ID: uint64(home)}})
	l.add(volume.SetQuota{Target: volume.QuotaTarget{Kind: volume.QuotaTree, ID: 2}})
	return l.commands
}

func describeQuotas(m *fsm.Machine) string {
	v := volume.View{Reader: m.Reader()}
	text := fmt.Sprintf("%sreserved %d, uncounted %d\n", describeVolumeV2(m), v.Reserved(cluster.AnyDisk), v.Uncounted())
	v.Quotas(func(q *volume.Quota) {
		text += fmt.Sprintf("%v %d: dir %d used %v limits %v each child %v counting %v\n", q.Kind, q.ID, q.Dir, q.Used, q.Limits, q.EachChild, v.Counting(q))
	})
	return text
}
