package group

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v7/migrants", volume.New, migrantCommands, describeMigrants})
}

// migrantCommands ends with an open that a migrant has, and one that its client has claimed.
func migrantCommands() [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: 12}
	migrant := volume.MigrantID(1)
	claimed, idle := l.create(1, "claimed", cluster.TypeRegular), l.create(1, "idle", cluster.TypeRegular)
	for _, ino := range []cluster.Ino{claimed, idle} {
		l.add(volume.PutState{Ino: ino, State: volume.State{Other: volume.StateID{1}, Client: 70, Access: volume.ShareWrite}})
	}
	l.add(volume.ListMigrants{Add: []volume.Migrant{{ID: migrant, Former: 69}, {ID: migrant, Former: 70}}})
	l.add(volume.ListMigrants{Remove: []volume.Migrant{{ID: migrant, Former: 69}}})
	l.add(volume.TransferClients{Transfers: []volume.Transfer{{From: 70, To: migrant}}})
	l.add(volume.ClaimStates{Ino: claimed, Migrant: migrant, Client: 71, States: []volume.StateID{{1}}})
	return l.commands
}

func describeMigrants(m *fsm.Machine) string {
	v := volume.View{Reader: m.Reader()}
	former := map[uint64][]uint64{}
	for _, e := range v.Migrants() {
		former[e.ID] = append(former[e.ID], e.Former)
	}
	text := describeVolumeV2(m) + fmt.Sprintf("migrants %v\n", former)
	for _, client := range []uint64{70, 71, volume.MigrantID(1)} {
		v.ClientStates(client, func(ino cluster.Ino, _ *volume.State) bool {
			text += fmt.Sprintf("client %d has inode %d open\n", client, ino)
			return true
		})
	}
	return text
}
