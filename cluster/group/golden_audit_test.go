package group

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v6/audit", volume.New, auditCommands, describeAudit})
}

// auditCommands continues the first release's log with a running audit, a weak blob, and a
// blob whose first owner has dropped it.
func auditCommands() [][]byte {
	const file, tiny, copied = 3, 4, 7
	shared, weak := cluster.MakeBlobID(1, 1), cluster.MakeBlobID(1, 4)
	l := &goldenLog{commands: volumeCommands()}
	l.add(volume.PutReplicaSet{Set: volume.ReplicaSet{Members: []cluster.StoreID{1}, Copies: 1}})
	l.add(volume.CommitExtents{
		Ino: tiny, Blobs: []volume.NewBlob{{ID: weak, Set: 3, Epoch: 1, Len: 5}}, Extents: []volume.NewExtent{{Len: 5, Blob: weak}},
	})
	l.add(volume.StepAudit{To: "E"})
	l.add(volume.StepAudit{From: "E", To: "HE", Found: []volume.BlobUse{{Blob: weak, Ino: tiny}}})
	l.add(volume.Create{Dir: cluster.RootIno, Name: "copy", Type: cluster.TypeRegular, Gen: 9})
	l.add(volume.Clone{Src: file, Dst: copied, OverQuota: true})
	index := l.add(volume.Punch{Ino: file, Len: 1 << 20})
	l.add(volume.ReviewBlobs{Reviews: []volume.Review{{Blob: shared, Index: index, Owners: []cluster.Ino{copied}}}, Finish: true})
	return l.commands
}

func describeAudit(m *fsm.Machine) string {
	v := volume.View{Reader: m.Reader()}
	step, _ := v.NextAuditStep(goldenTime, 1)
	text := describeVolume(m) + fmt.Sprintf("audit at %q\n", step.From)
	weak, _ := v.WeakBlobs(0, 10)
	for _, b := range weak {
		text += fmt.Sprintf("blob %v is too weak for copies=%d\n", b.ID, b.Class.Copies)
	}
	for _, r := range v.Reviews(0, 10) {
		text += fmt.Sprintf("blob %v is queued since index %d\n", r.Blob, r.Index)
	}
	b, _ := v.Blob(cluster.MakeBlobID(1, 1))
	owners, _ := v.Owners(&b)
	return text + fmt.Sprintf("blob %v has the owners %v\n", b.ID, owners)
}
