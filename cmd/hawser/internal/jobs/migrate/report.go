package migrate

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/dchest/siphash"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
)

// The kinds of a migration's notes, besides volume.LinkNotes. The values are stored.
const (
	subtreeNotes volume.NoteKind = 'd' // the Totals of a finished directory, by its inode number
	// The report, by path. A subtree with a problem never counts as finished, so each attempt
	// finds the problems again. It does not find the remarks again.
	problemNotes volume.NoteKind = 'p'
	remarkNotes  volume.NoteKind = 'r'
)

var allNotes = []volume.NoteKind{volume.LinkNotes, subtreeNotes, problemNotes, remarkNotes}

const (
	// MaxFindings is how many findings of each kind an attempt stores, whatever their reasons. Totals count all.
	MaxFindings = 100_000
	// Beyond that, it stores a few examples of each reason, so that a frequent one hides no other.
	maxExtraReasons, maxExamples = 1000, 100

	reportPage = 1000
	// shortenedPath is how much the report keeps of a path that does not fit a note.
	shortenedPath = volume.MaxJobNote - 32
)

// A reportLimit decides which findings of an attempt are stored. The zero value is ready for use.
type reportLimit struct {
	mu    sync.Mutex
	kinds map[Kind]*kindCount
}

type kindCount struct {
	all      int
	examples map[string]int // by reason, beyond MaxFindings
}

// admit reports whether there is room for a finding, and counts it.
func (l *reportLimit) admit(f *Finding) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.kinds == nil {
		l.kinds = map[Kind]*kindCount{}
	}
	c := l.kinds[f.Kind]
	if c == nil {
		c = &kindCount{examples: map[string]int{}}
		l.kinds[f.Kind] = c
	}
	c.all++
	if c.all <= MaxFindings {
		return true
	}
	stored := c.examples[f.Reason]
	if stored == maxExamples || stored == 0 && len(c.examples) == maxExtraReasons {
		return false
	}
	c.examples[f.Reason]++
	return true
}

// A Kind says what happened to an entry of the report. The values are stored.
type Kind string

// The problems, which leave an entry out of date, and the remarks.
const (
	Failed   Kind = "failed"   // the source or the volume refused an operation
	Conflict Kind = "conflict" // a client's file is in the way
	Changed  Kind = "changed"  // the source changed while it was read

	Skipped  Kind = "skipped"  // it belongs to another file system or migration, or is only in a list
	Lossy    Kind = "lossy"    // it was copied without some attribute
	Repaired Kind = "repaired" // its copy differed, and was replaced
)

func (k Kind) isProblem() bool { return k == Failed || k == Conflict || k == Changed }

func (k Kind) totals() Totals {
	switch k {
	case Failed, Conflict:
		return Totals{Failed: 1}
	case Changed:
		return Totals{Changed: 1}
	case Skipped:
		return Totals{Lossy: 1, Skipped: 1}
	case Lossy:
		return Totals{Lossy: 1}
	}
	return Totals{}
}

// A Finding is what the report says about one entry. As an error, it does not stop the pass.
type Finding struct {
	Kind   Kind   `json:"kind"`
	Reason string `json:"reason"`
}

// Error returns the reason.
func (f *Finding) Error() string { return f.Reason }

var (
	errClientsFile = &Finding{Conflict, "a client or another migration has created or changed it in the cluster: use --overwrite to discard that"}
	errMounted     = &Finding{Skipped, "another file system is mounted there: migrate it separately, or exclude it"}
	errJunction    = &Finding{Skipped, "the destination is a junction: migrate it separately, and exclude it here"}
	errChanged     = &Finding{Changed, source.ErrChanged.Error()}
	errWouldExpose = &Finding{Failed, "the source has deleted it and opened a directory above it, which stays closed here: use --delete, or remove this copy"}
	errTooDeep     = &Finding{Failed, fmt.Sprintf("it is more than %d directories deep", maxDepth)}
	errOtherQuota  = &Finding{Lossy, "it is a separate copy, because a hard link cannot cross a directory quota"}
)

// inSource turns an error of the source into a Finding, unless it must stop the attempt.
func inSource(ctx context.Context, err error) error {
	_, isFinding := errors.AsType[*Finding](err)
	switch {
	case err == nil, isFinding, ctx.Err() != nil, errors.Is(err, source.ErrUnavailable):
		return err
	case errors.Is(err, source.ErrChanged), errors.Is(err, source.ErrAbsent):
		return errChanged
	}
	return &Finding{Failed, "cannot read it: " + err.Error()}
}

// inVolume turns the refusal of a command into a Finding, unless it must stop the attempt.
func inVolume(err error) error {
	switch errno, _ := errors.AsType[cluster.Errno](err); errno {
	case cluster.ESTALE, cluster.ENOTEMPTY, cluster.EEXIST:
		return &Finding{Conflict, "a client changed it in the cluster during the copy"}
	case cluster.EDELEG:
		return &Finding{Conflict, "a client has it open for writing"}
	case cluster.EROFS:
		return &Finding{Failed, "it is in a sealed dataset"}
	case cluster.EXDEV:
		return errOtherQuota
	case cluster.EDQUOT, cluster.EPERM, cluster.EINVAL, cluster.EFBIG, cluster.EMLINK, cluster.ENAMETOOLONG:
		return &Finding{Failed, "cannot write it: " + err.Error()}
	}
	return err
}

// note returns the finding's note for a path, which it shortens if necessary.
func (f *Finding) note(name string) volume.JobNote {
	if len(name) > volume.MaxJobNote {
		name = fmt.Sprintf("%s...%016x", name[:shortenedPath], siphash.Hash(0, 0, []byte(name)))
	}
	text := string(f.Kind) + " " + f.Reason
	note := volume.JobNote{Kind: remarkNotes, Key: name, Value: text[:min(len(text), volume.MaxJobNote)]}
	if f.Kind.isProblem() || f == errMounted {
		note.Kind = problemNotes
	}
	return note
}

// Report calls fn for the problems of the latest pass, and then for its remarks, each in the order
// of their paths. A path is relative to the destination.
func (x *Migration) Report(ctx context.Context, v volume.View, fn func(name string, f Finding)) error {
	if x.Phase == Receiving || x.Phase == Starting {
		return nil // the notes are those of the previous pass
	}
	for _, kind := range []volume.NoteKind{problemNotes, remarkNotes} {
		for from, more := "", true; more && ctx.Err() == nil; {
			page := v.JobNotes(x.Job.ID, kind, from, reportPage)
			for _, note := range page {
				kind, reason, _ := strings.Cut(note.Value, " ")
				fn(note.Key, Finding{Kind(kind), reason})
				from = note.Key + "\x00"
			}
			more = len(page) == reportPage
		}
	}
	return ctx.Err()
}
