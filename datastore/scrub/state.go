package scrub

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/internal/fsync"
)

const (
	// MaxProblems bounds the problems recorded for a store. Further ones are only counted, and
	// the next pass finds them again.
	MaxProblems = 1000
	fileName    = "scrub"
	fileVersion = 1
)

// A State is the progress of a store's scrub. It persists across restarts.
type State struct {
	Began  time.Time       `json:"began"`           // start of the pass; zero before the first one
	Ended  time.Time       `json:"ended,omitzero"`  // zero while the pass is running
	After  cluster.BlobKey `json:"after"`           // everything up to here is verified
	Counts Counts          `json:"counts"`          // totals of this pass, and the repairs outside it since it began
	Last   time.Time       `json:"last,omitzero"`   // when the last complete pass ended
	Before Counts          `json:"before,omitzero"` // totals of the last complete pass
	// Problems lists the copies that could not be repaired, in key order.
	Problems []Problem `json:"problems,omitempty"`
	// Lost counts the problems beyond MaxProblems.
	Lost uint64 `json:"lost,omitempty"`
	// Incomplete means that a census has found copies missing, and has not restored them all.
	// Earlier releases ignore it.
	Incomplete bool `json:"incomplete,omitempty"`
	// Unread is the pass's position in the log. Earlier releases ignore it, and read all copies beyond After.
	Unread Span `json:"unread,omitzero"`
}

// due reports whether a pass is to begin now.
func (s *State) due(now time.Time, every time.Duration) bool {
	return s.Began.IsZero() || !s.Ended.IsZero() && now.Sub(s.Began) >= every || s.Began.After(now)
}

// running reports whether a pass is in progress.
func (s *State) running() bool { return !s.Began.IsZero() && s.Ended.IsZero() }

func (s *State) begin(now time.Time) {
	s.Began, s.Ended, s.After, s.Counts, s.Lost = now, time.Time{}, cluster.BlobKey{}, Counts{}, 0
	s.Unread = Span{}
}

// step advances the pass by the result of one step.
func (s *State) step(r *Result, now time.Time) {
	s.Counts.Add(r.Counts)
	s.note(r)
	s.After, s.Unread = r.After, r.Unread
	if r.Done {
		s.Unread = Span{}
		s.Ended, s.Last, s.Before, s.After = now, now, s.Counts, cluster.BlobKey{}
	}
}

// countOutside adds what a step outside the pass has found and repaired. It must precede note,
// because a copy that is already a problem is not counted again when its repair is retried.
func (s *State) countOutside(r *Result) (changed bool) {
	found := Counts{Bad: r.Bad, Missing: r.Missing, Repaired: r.Repaired}
	discount := func(k cluster.BlobKey) {
		switch i, known := s.find(k); {
		case known && s.Problems[i].Missing:
			found.Missing -= min(found.Missing, 1)
		case known:
			found.Bad -= min(found.Bad, 1)
		}
	}
	for _, k := range r.Well {
		discount(k)
	}
	for _, p := range r.Problems {
		discount(p.Key)
	}
	s.Counts.Add(found)
	return found != Counts{}
}

// note records the problems of a result, and removes those that it resolved.
func (s *State) note(r *Result) (changed bool) {
	for _, k := range r.Well {
		if i, there := s.find(k); there {
			s.Problems = slices.Delete(s.Problems, i, i+1)
			changed = true
		}
	}
	for _, p := range r.Problems {
		i, there := s.find(p.Key)
		switch {
		case there:
			changed = changed || s.Problems[i] != p
			s.Problems[i] = p
		case len(s.Problems) < MaxProblems:
			s.Problems = slices.Insert(s.Problems, i, p)
			changed = true
		default:
			s.Lost++
			changed = true
		}
	}
	return changed
}

func (s *State) find(k cluster.BlobKey) (int, bool) {
	return slices.BinarySearchFunc(s.Problems, k, func(p Problem, k cluster.BlobKey) int { return Compare(p.Key, k) })
}

// file is the stored format: the state with a version and a checksum.
type file struct {
	Version int             `json:"version"`
	CRC     uint32          `json:"crc32c"` // of State
	State   json.RawMessage `json:"state"`
}

// load reads a store's state. A missing file means that the store was never scrubbed.
func load(fs vfs.FS, dir string) (s State, err error) {
	f, err := fs.Open(fs.PathJoin(dir, fileName))
	if oserror.IsNotExist(err) {
		return s, nil
	}
	if err != nil {
		return s, err
	}
	b, err := io.ReadAll(io.LimitReader(f, 4<<20))
	if err = errors.Join(err, f.Close()); err != nil {
		return s, err
	}
	var in file
	if err := json.Unmarshal(b, &in); err != nil {
		return State{}, fmt.Errorf("the saved scrub position is corrupt: %w", err)
	}
	if in.Version != fileVersion {
		return State{}, fmt.Errorf("the scrub's position has format %d, this program knows %d", in.Version, fileVersion)
	}
	if checksum.Sum(in.State) != in.CRC {
		return State{}, errors.New("the saved scrub position is corrupt")
	}
	return s, json.Unmarshal(in.State, &s)
}

// save replaces a store's state, durably.
func save(fs vfs.FS, dir string, s *State) error {
	state, err := json.Marshal(s)
	if err != nil {
		return err
	}
	b, err := json.Marshal(file{fileVersion, checksum.Sum(state), state})
	if err != nil {
		return err
	}
	tmp := fs.PathJoin(dir, fileName+".new")
	f, err := fs.Create(tmp, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := fs.Rename(tmp, fs.PathJoin(dir, fileName)); err != nil {
		return err
	}
	return fsync.DirOn(fs, dir)
}
