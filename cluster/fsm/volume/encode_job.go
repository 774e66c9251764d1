package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// Kind returns KindPutJob.
func (PutJob) Kind() fsm.Kind { return KindPutJob }

// AppendTo appends the command's encoding to dst.
func (c PutJob) AppendTo(dst []byte) []byte {
	return c.Job.appendContent(codec.AppendUvarint(dst, c.Job.Version))
}

func (c *PutJob) decode(d *codec.Dec) {
	c.Job.Version = d.Uvarint()
	c.Job.decodeContent(d)
}

// Kind returns KindDeleteJob.
func (DeleteJob) Kind() fsm.Kind { return KindDeleteJob }

// AppendTo appends the command's encoding to dst.
func (c DeleteJob) AppendTo(dst []byte) []byte {
	return codec.AppendUvarint(appendJobKey(dst, c.JobKey), c.ID)
}

func (c *DeleteJob) decode(d *codec.Dec) { c.JobKey, c.ID = decodeJobKey(d), d.Uvarint() }

func (f *JobFence) appendTo(dst []byte) []byte {
	return codec.AppendUvarint(appendJobKey(dst, f.JobKey), f.Version)
}

func (f *JobFence) decode(d *codec.Dec) { f.JobKey, f.Version = decodeJobKey(d), d.Uvarint() }

func appendJobKey(dst []byte, k JobKey) []byte {
	return codec.AppendString(codec.AppendString(dst, k.Type), k.Name)
}

func decodeJobKey(d *codec.Dec) JobKey { return JobKey{d.String(MaxJobText), d.String(MaxJobText)} }

// appendContent appends the fields that the proposer sets.
func (j *Job) appendContent(dst []byte) []byte {
	p := j.Progress
	dst = append(appendJobKey(dst, j.JobKey), byte(j.State))
	dst = appendUvarints(dst, uint64(j.Due), uint64(j.Failures), p.Files, p.TotalFiles, p.Bytes, p.TotalBytes)
	return codec.AppendString(codec.AppendBytes(codec.AppendBytes(dst, j.Spec), j.Cursor), j.Error)
}

func (j *Job) decodeContent(d *codec.Dec) {
	j.JobKey, j.State, j.Due, j.Failures = decodeJobKey(d), JobState(d.Uint8()), cluster.Time(d.Uvarint()), d.Uvarint32()
	j.Progress = JobProgress{d.Uvarint(), d.Uvarint(), d.Uvarint(), d.Uvarint()}
	j.Spec = append([]byte(nil), d.Bytes(MaxJobData)...)
	j.Cursor = append([]byte(nil), d.Bytes(MaxJobData)...)
	j.Error = d.String(MaxJobText)
}

func appendJob(dst []byte, j *Job) []byte {
	return j.appendContent(appendUvarints(append(dst, jobFormat), j.ID, j.Version, j.previous, uint64(j.Created), uint64(j.Updated)))
}

// DecodeJob decodes the result of a successful PutJob.
func DecodeJob(body []byte) (j Job, _ error) {
	d := codec.NewDec(body)
	if d.Uint8() != jobFormat {
		d.Fail()
	}
	j.ID, j.Version, j.previous = d.Uvarint(), d.Uvarint(), d.Uvarint()
	j.Created, j.Updated = cluster.Time(d.Uvarint()), cluster.Time(d.Uvarint())
	j.decodeContent(&d)
	return j, d.Done()
}
