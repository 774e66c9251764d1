package volume

import (
	"fmt"

	"github.com/dchest/siphash"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

const (
	// MaxJobNote bounds the key and the value of a note, in bytes.
	MaxJobNote = 2048
	// forgetStep is how many notes one ForgetNotes deletes. It must not change: logs replay with it.
	forgetStep = 1024
)

// A SpecFence makes a command conditional on the Spec of a job's record. Unlike a JobFence, it
// still holds after the job has saved its progress, so many commands can be in flight.
type SpecFence struct {
	JobKey
	Digest uint64
}

// SpecFence returns a condition that holds until the record is deleted or gets another Spec.
func (j Job) SpecFence() SpecFence { return SpecFence{j.JobKey, siphash.Hash(j.ID, 0, j.Spec)} }

// job returns the ID of the job, and whether the condition holds.
func (f *SpecFence) job(r fsm.Reader) (id uint64, holds bool) {
	j, ok := View{Reader: r}.Job(f.JobKey)
	return j.ID, ok && j.SpecFence() == *f
}

// A NoteKind divides a job's notes into tables. The numbers are stored. A job defines its own,
// except for LinkNotes.
type NoteKind uint8

// LinkNotes is the kind of the notes that LinkNote returns.
const LinkNotes NoteKind = 'l'

// A JobNote is state of a job that does not fit its cursor. The job must delete its notes
// before its record.
type JobNote struct {
	Kind       NoteKind
	Key, Value string
}

// LinkNote returns the note that a source's file with several names has been copied to ino.
func LinkNote(source uint64, ino cluster.Ino) JobNote {
	return JobNote{LinkNotes, string(codec.AppendUint64(nil, source)), string(codec.AppendUvarint(nil, uint64(ino)))}
}

// ForgetNotes deletes a bounded number of a job's notes of one kind. It fails with ECONFLICT unless Fence holds.
type ForgetNotes struct {
	Fence SpecFence
	Notes NoteKind
}

func noteKey(job uint64, kind NoteKind, key string) []byte {
	return append(append(codec.AppendUint64([]byte{prefixJobNote}, job), byte(kind)), key...)
}

// noteKeyHead is the length of the key of a note whose own key is empty.
const noteKeyHead = 1 + 8 + 1

func storeNote(tx *fsm.Tx, job uint64, n JobNote) {
	tx.Set(noteKey(job, n.Kind, n.Key), []byte(n.Value))
}

func applyForgetNotes(tx *fsm.Tx, _ *fsm.Envelope, c *ForgetNotes, dst []byte) ([]byte, cluster.Errno) {
	job, ok := c.Fence.job(tx)
	if !ok {
		return dst, cluster.ECONFLICT
	}
	lower := noteKey(job, c.Notes, "")
	tx.DeleteRange(lower, codec.AppendUpper(nil, lower), forgetStep)
	return dst, cluster.OK
}

// JobNote returns the value of a note of the job with an ID, and whether it exists.
func (v View) JobNote(job uint64, kind NoteKind, key string) (string, bool) {
	val, ok := v.Get(nil, noteKey(job, kind, key))
	return string(val), ok
}

// JobNotes returns up to limit of a job's notes, in order, beginning at the key from.
func (v View) JobNotes(job uint64, kind NoteKind, from string, limit int) (page []JobNote) {
	v.Ascend(noteKey(job, kind, from), codec.AppendUpper(nil, noteKey(job, kind, "")), func(key, val []byte) bool {
		page = append(page, JobNote{kind, string(key[noteKeyHead:]), string(val)})
		return len(page) < limit
	})
	return page
}

// LinkedCopy returns the inode in a job's LinkNote, or 0.
func (v View) LinkedCopy(job, source uint64) cluster.Ino {
	val, _ := v.JobNote(job, LinkNotes, LinkNote(source, 0).Key)
	d := codec.NewDec([]byte(val))
	return cluster.Ino(d.Uvarint())
}

func (c *checker) checkJobNotes() {
	c.each(prefixJobNote, func(key, val []byte) {
		if len(key) < noteKeyHead || len(key) > noteKeyHead+MaxJobNote || len(val) > MaxJobNote {
			c.problem(Problem{Text: fmt.Sprintf("job note %q is corrupt", key)})
		}
	})
}
