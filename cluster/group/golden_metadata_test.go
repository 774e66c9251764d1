package group

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v10/metadata-quota", volume.New, metadataQuotaCommands, describeQuotas})
}

// metadataQuotaCommands sets an extended attribute before quotas count metadata, and then adds another and hard links.
func metadataQuotaCommands() [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: 12}
	l.add(volume.SetQuota{Target: volume.QuotaTarget{Kind: volume.QuotaUser}})
	l.add(volume.CountQuotas{})
	file := l.create(1, "annotated", cluster.TypeRegular)
	l.add(volume.SetXattr{Ino: file, Name: "before", Value: make([]byte, 100)})
	l.add(volume.CountMetadata{})
	l.add(volume.SetXattr{Ino: file, Name: "after", Value: make([]byte, 10)})
	for _, name := range "abcdefghi" {
		l.add(volume.Link{Ino: file, Dir: 1, Name: "link-" + string(name)})
	}
	return l.commands
}
