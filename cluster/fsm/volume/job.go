package volume

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// The limits of job records.
const (
	MaxJobs    = 1024     // per volume
	MaxJobData = 64 << 10 // bytes in Spec or Cursor
	MaxJobText = 4096     // bytes in Type, Name or Error
)

const jobFormat = 1

// A JobKey names a job. Type selects the code that runs it.
type JobKey struct{ Type, Name string }

// A JobState says whether a job has work left.
type JobState uint8

// The states of a job.
const (
	JobActive JobState = iota
	JobDone
	JobFailed
)

// JobProgress counts a job's work. A total of 0 is unknown.
type JobProgress struct{ Files, TotalFiles, Bytes, TotalBytes uint64 }

// A Job is the durable record of background work. The state machine does not interpret it.
type Job struct {
	JobKey
	// The state machine sets the index and time of the first and the last write.
	ID, Version      uint64
	Created, Updated cluster.Time

	State        JobState
	Due          cluster.Time // an active job does not run before this time
	Spec, Cursor []byte       // what to do, and where to resume
	Progress     JobProgress
	Error        string // of the last attempt
	Failures     uint32 // attempts since the last progress

	previous uint64 // the Version that the last write replaced
}

// EventJobs reports a change to a job record.
type EventJobs struct{}

// PutJob stores a job if its record is still at Job.Version, which is 0 for a new job, and
// returns it for DecodeJob. It fails with ECONFLICT, or ENOSPC beyond MaxJobs. Repeating
// it with the same envelope time has no further effect.
type PutJob struct{ Job Job }

// DeleteJob deletes a job, unless its record is gone or has another ID.
type DeleteJob struct {
	JobKey
	ID uint64
}

// A JobFence makes another command conditional on the version of a job's record.
type JobFence struct {
	JobKey
	Version uint64
}

// Fence returns a condition that holds until the record is next written.
func (j Job) Fence() JobFence { return JobFence{j.JobKey, j.Version} }

func (f *JobFence) holds(r fsm.Reader) bool {
	j, ok := View{Reader: r}.Job(f.JobKey)
	return ok && j.Version == f.Version
}

func (k JobKey) stored() []byte { return []byte(string(prefixJob) + k.Type + "\x00" + k.Name) }

func applyPutJob(tx *fsm.Tx, _ *fsm.Envelope, c *PutJob, dst []byte) ([]byte, cluster.Errno) {
	v, j := View{Reader: tx}, c.Job
	old, exists := v.Job(j.JobKey)
	switch {
	case j.Type == "" || strings.Contains(j.Type, "\x00") || j.State > JobFailed || !v.Formatted():
		return dst, cluster.EINVAL
	case exists && old.previous == j.Version && old.Updated == tx.Time() && bytes.Equal(old.appendContent(nil), j.appendContent(nil)):
		return appendJob(dst, &old), cluster.OK
	case old.Version != j.Version:
		return dst, cluster.ECONFLICT
	case exists:
		j.ID, j.Created = old.ID, old.Created
	case len(v.Jobs("")) >= MaxJobs:
		return dst, cluster.ENOSPC
	default:
		j.ID, j.Created = tx.Index(), tx.Time()
	}
	j.previous, j.Version, j.Updated = old.Version, tx.Index(), tx.Time()
	val := appendJob(nil, &j)
	tx.Set(j.stored(), val)
	tx.Publish(EventJobs{})
	return append(dst, val...), cluster.OK
}

func applyDeleteJob(tx *fsm.Tx, _ *fsm.Envelope, c *DeleteJob, dst []byte) ([]byte, cluster.Errno) {
	if j, ok := (View{Reader: tx}).Job(c.JobKey); ok && j.ID == c.ID {
		tx.Delete(c.stored())
		deleteIfStored(tx, guardKey(j.ID))
		tx.Publish(EventJobs{})
	}
	return dst, cluster.OK
}

// Job returns a job, and whether it exists. If not, only its key is set.
func (v View) Job(key JobKey) (Job, bool) {
	val, ok := v.Get(nil, key.stored())
	if !ok {
		return Job{JobKey: key}, false
	}
	return mustDecodeJob(val), true
}

// Jobs returns the jobs of one type, or all jobs if it is empty, in key order.
func (v View) Jobs(jobType string) (list []Job) {
	lower := []byte{prefixJob}
	if jobType != "" {
		lower = JobKey{Type: jobType}.stored()
	}
	v.Ascend(lower, codec.AppendUpper(nil, lower), func(_, val []byte) bool {
		list = append(list, mustDecodeJob(val))
		return true
	})
	return list
}

func mustDecodeJob(val []byte) Job {
	j, err := DecodeJob(val)
	if err != nil {
		damaged("job", j.ID)
	}
	return j
}

func (c *checker) checkJobs() {
	c.each(prefixJob, func(key, val []byte) {
		if j, err := DecodeJob(val); err != nil || !bytes.Equal(key, j.stored()) {
			c.problem(Problem{Text: fmt.Sprintf("job record %q is corrupt", key)})
		}
	})
}
