package group

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v8/confirmation", volume.New, confirmationCommands, describeConfirmation})
}

var confirmedJob = volume.JobKey{Type: "migrate", Name: "confirmed"}

func confirmationCommands() [][]byte {
	l := &goldenLog{commands: volumeCommandsV2(), lastIno: 12}
	l.add(volume.PutJob{Job: volume.Job{JobKey: confirmedJob}})
	l.add(volume.ChangeGuard{JobKey: confirmedJob, Change: volume.GuardConfirm, Share: volume.DeletionShare{Doomed: 200, Total: 300}})
	return l.commands
}

func describeConfirmation(m *fsm.Machine) string {
	g := volume.View{Reader: m.Reader()}.DeletionGuard(confirmedJob)
	return describeVolumeV2(m) + fmt.Sprintf("confirmed: %t, for %d deletions\n", g.Confirmed, g.Covered)
}
