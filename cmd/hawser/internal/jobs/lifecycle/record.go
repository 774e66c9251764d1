package lifecycle

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/internal/bytename"
)

// JobType is the type of the job record of a rule.
const JobType = "lifecycle"

// MaxRules, per volume, leaves job records for backups and imports.
const MaxRules = 256

// A Volume commits commands. Commit returns after View shows the effect.
type Volume interface {
	durable.Records
	Name() string
	Commit(context.Context, fsm.Body) error
}

// Status is what a rule has done.
type Status struct {
	Scanned      time.Time `json:"scanned,omitzero"`
	Entries      int       `json:"entries"` // that matched in the last scan
	Skipped      int       `json:"skipped"` // of those
	Copied       uint64    `json:"copied"`
	Moved        uint64    `json:"moved"`
	Deleted      uint64    `json:"deleted"`
	DeletedBytes uint64    `json:"deleted_bytes"`
	Activity     string    `json:"activity,omitempty"` // safe to display
	// Postponed counts the deletions that wait for a grace period, which ends at GraceUntil.
	Postponed  int       `json:"postponed,omitempty"`
	GraceUntil time.Time `json:"grace_until,omitzero"`
	Unhandled  Unhandled `json:"unhandled,omitzero"`
}

// Unhandled counts the skipped entries that exceed a limit. Unlike the others, they stay until somebody acts.
type Unhandled struct {
	Count int    `json:"count"`
	First string `json:"first"` // its path and the limit; safe to display
}

func (u *Unhandled) add(path, limit string) {
	if u.Count == 0 {
		u.First = bytename.Path(path).Brief() + " " + limit
	}
	u.Count++
}

// appendTo appends to a preview one entry for all that u counts.
func (u Unhandled) appendTo(entries []Entry, what string) []Entry {
	if u.Count == 0 {
		return entries
	}
	return append(entries, Entry{Name: fmt.Sprint(u.Count, " ", what), Skip: true, Reason: "the first, " + u.First})
}

type cursor struct {
	Status
	Deleting *deletion `json:"deleting,omitempty"`
	// Copies identifies the units with a verified copy; see maxCopies. It saves requests, and no
	// deletion relies on it.
	Copies []uint64 `json:"copies,omitempty"`
	// Claims means that the bucket may hold claims of this rule.
	Claims bool `json:"claims,omitempty"`
	// Witness and Rewound detect and record that the volume has forgotten some copies; see copier.checkWitness.
	Witness cluster.Time     `json:"witness,omitempty"`
	Rewound cluster.WriterID `json:"rewound,omitempty"`
	// AbandonBy is when a removed rule stops trying to free them.
	AbandonBy time.Time `json:"abandon_by,omitzero"`
	// Fingerprints are those of the last deleted units. Restored are the roots of restored ones.
	Fingerprints []uint32      `json:"fingerprints,omitempty"`
	Restored     []cluster.Ino `json:"restored,omitempty"`
	// RestoredRanges contain the roots that Restored has no room for.
	RestoredRanges []inoRange `json:"restored_ranges,omitempty"`
	// Widened is when the rule first met something that release 0.5 skipped.
	Widened time.Time `json:"widened,omitzero"`
	// Resume is how far an unfinished pass of a purge rule has come.
	Resume *purgeProgress `json:"resume,omitempty"`
}

// A Record is a stored rule.
type Record struct {
	Spec
	cursor
	Error string // of the last attempt
}

func (s *Spec) key() volume.JobKey { return volume.JobKey{Type: JobType, Name: s.Dir + "/" + s.Match} }

func decode(j volume.Job) (r Record, _ error) {
	if j.Version == 0 {
		return r, nil
	}
	if err := errors.Join(json.Unmarshal(j.Spec, &r.Spec), json.Unmarshal(j.Cursor, &r.cursor)); err != nil {
		return r, fmt.Errorf("the record of lifecycle rule %q is corrupt: %w", j.Name, err)
	}
	r.Error = j.Error
	return r, nil
}

func encode[T Spec | cursor | manifest | claim | cluster.Time](v T) []byte {
	data, _ := json.Marshal(v) // these types always encode
	return data
}

// All returns the rules of a volume. The job of a corrupt record reports that itself.
func All(v volume.View) (all []Record) {
	for _, j := range v.Jobs(JobType) {
		if r, err := decode(j); err == nil && !r.Removed {
			all = append(all, r)
		}
	}
	return all
}

// HasPurgeRule reports whether a volume has a purge rule. Unlike All, it decodes no cursors.
func HasPurgeRule(v volume.View) bool {
	for _, j := range v.Jobs(JobType) {
		var s Spec
		if json.Unmarshal(j.Spec, &s) == nil && s.Purges() {
			return true
		}
	}
	return false
}

func (r *Record) replace(spec Spec) {
	if r.CopyRemote != spec.CopyRemote || r.CopyPrefix != spec.CopyPrefix {
		r.Copies = nil
	}
	r.Spec, r.Resume = spec, nil
}

// update changes a record and makes its job due. That cancels a deletion that is not yet confirmed.
func update(ctx context.Context, v Volume, key volume.JobKey, change func(*Record) error) (volume.Job, error) {
	return durable.Update(ctx, v, key, func(j *volume.Job) error {
		r, err := decode(*j)
		if err == nil {
			err = change(&r)
		}
		j.Spec, j.Cursor, j.Due, j.Error, j.Failures = encode(r.Spec), encode(r.cursor), 0, "", 0
		return err
	})
}

// Set creates or replaces the rule with the directory and pattern of spec, and starts a scan.
// The rule applies at once, which also ends the grace periods of its earlier changes. Those that
// other commands have begun continue.
func Set(ctx context.Context, v Volume, spec Spec) error {
	return set(ctx, v, spec, func(r *Record) {
		spec.Graces = slices.DeleteFunc(slices.Clone(r.Graces), endsWithSet)
		r.replace(spec)
	})
}

func set(ctx context.Context, v Volume, spec Spec, replace func(*Record)) error {
	_, err := update(ctx, v, spec.key(), func(r *Record) error {
		switch {
		case r.Removed:
			return cluster.EAGAIN.Errorf("the removed rule for this pattern is finishing its deletions: retry shortly")
		case r.Match == "" && len(v.View().Jobs(JobType)) >= MaxRules:
			return cluster.ENOSPC.Errorf("a volume is limited to %d lifecycle rules", MaxRules)
		}
		replace(r)
		return nil
	})
	return err
}

// Remove deletes a rule and returns it. Its job stays until it has finished a deletion in
// progress, and freed its unfinished copies.
func Remove(ctx context.Context, v Volume, dir, match string) (old Record, _ error) {
	spec := Spec{Dir: dir, Match: match, Removed: true}
	j, err := update(ctx, v, spec.key(), func(r *Record) error {
		if old = *r; r.Match == "" {
			return cluster.ENOENT.Errorf("the directory has no rule for %q: see `hawser lifecycle list`", match)
		}
		r.replace(spec)
		if old.Claims {
			r.CopyRemote, r.CopyPrefix = old.CopyRemote, old.CopyPrefix
		}
		return nil
	})
	if err != nil || old.Deleting != nil || old.Claims {
		return old, err
	}
	return old, v.Commit(ctx, volume.DeleteJob{JobKey: j.JobKey, ID: j.ID})
}
