package group

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func init() {
	goldenStates = append(goldenStates, goldenState{"v5/import-sums", volume.New, importSumsCommands, describeImportSums})
	goldenStates = append(goldenStates, goldenState{"v6/import-counts", volume.New, countedSumsCommands, describeCountedSums})
}

// importSumsCommands verifies one imported blob and marks another as corrupt.
func importSumsCommands() [][]byte {
	const first = 1 << 63
	l := &goldenLog{commands: importCommands(), seq: 100}
	l.add(volume.RecordSums{Blobs: []volume.BlobSums{{Blob: first + 2, Sums: []uint32{1, 2, 3, 4}}, {Blob: first + 3}}})
	return l.commands
}

func describeImportSums(m *fsm.Machine) string {
	text := describeImport(m)
	volume.View{Reader: m.Reader()}.Objects(1, func(_ cluster.BlobID, o volume.Object) bool {
		text += fmt.Sprintf("%q at %d: checksums %v, corrupt %v\n", o.Key, o.Offset, o.Sums, o.Corrupt)
		return true
	})
	return text
}

// countedSumsCommands stores checksums together with a job's record.
func countedSumsCommands() [][]byte {
	l := &goldenLog{commands: importSumsCommands(), seq: 200}
	job := volume.Job{Type: "import", Name: "counted", Cursor: []byte(`{"verified_bytes":1}`)}
	l.add(volume.RecordSums{Blobs: []volume.BlobSums{{Blob: 1<<63 + 3, Sums: []uint32{5}}}, Progress: &volume.PutJob{Job: job}})
	return l.commands
}

func describeCountedSums(m *fsm.Machine) string {
	j, _ := volume.View{Reader: m.Reader()}.Job(volume.JobKey{Type: "import", Name: "counted"})
	return describeImportSums(m) + fmt.Sprintf("cursor %s\n", j.Cursor)
}
