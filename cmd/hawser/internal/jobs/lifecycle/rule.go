package lifecycle

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/glob"
	"github.com/hawserfs/hawser/internal/parse"
)

const (
	defaultSettle  = 5 * time.Minute
	maxAge         = 36500 * 24 * time.Hour
	maxText        = 1024 // bytes in a rule's path or any of its settings
	reservedPrefix = ".hawser-"
)

// A Rule says what happens to the entries that match a pattern. Settings describes the
// fields; a zero value means off, or the default.
type Rule struct {
	Match       string        `json:"match"`
	Marker      string        `json:"marker,omitempty"`
	Settle      time.Duration `json:"settle_ns,omitempty"`
	Keep        int64         `json:"keep,omitempty"`
	ByName      bool          `json:"by_name,omitempty"`
	AnySize     bool          `json:"any_size,omitempty"`
	DeleteAfter time.Duration `json:"delete_after_ns,omitempty"`
	Code        string        `json:"code,omitempty"`
	CodeAfter   time.Duration `json:"code_after_ns,omitempty"`
	Disk        string        `json:"disk,omitempty"`
	DiskAfter   time.Duration `json:"disk_after_ns,omitempty"`
	Remote      string        `json:"remote,omitempty"`
	RemoteAfter time.Duration `json:"remote_after_ns,omitempty"`
	CopyTo      string        `json:"copy_to,omitempty"`
	PurgeAfter  time.Duration `json:"purge_after_ns,omitempty"`
	Trash       time.Duration `json:"trash_ns,omitempty"`
	NoTrash     bool          `json:"no_trash,omitempty"` // without it, a Trash of 0 means Worker.DefaultTrash
	Brake       int64         `json:"brake_percent,omitempty"`
}

// Deletes reports whether r can delete entries.
func (r *Rule) Deletes() bool { return r.Keep > 0 || r.DeleteAfter > 0 || r.Purges() }

// Purges reports whether r deletes unused files at any depth, instead of acting on entries.
func (r *Rule) Purges() bool { return r.PurgeAfter > 0 }

// Moves reports whether r can change the class of entries.
func (r *Rule) Moves() bool { return r.Code != "" || r.Disk != "" || r.Remote != "" }

func (r *Rule) settle() time.Duration {
	return cmp.Or(r.Settle, min(r.PurgeAfter, defaultSettle), defaultSettle)
}

// Relaxes reports whether r differs from old only by keeping more entries, or for longer.
func (r *Rule) Relaxes(old Rule) bool {
	longer := !r.Deletes() || old.Deletes() && r.Keep >= old.Keep && r.DeleteAfter >= old.DeleteAfter &&
		r.Purges() == old.Purges() && r.PurgeAfter >= old.PurgeAfter &&
		r.Trash >= old.Trash && r.Safety().Percent() <= old.Safety().Percent()
	old.Keep, old.DeleteAfter, old.PurgeAfter, old.Trash, old.Brake = r.Keep, r.DeleteAfter, r.PurgeAfter, r.Trash, r.Brake
	old.NoTrash = r.NoTrash
	return longer && *r == old
}

// Check returns an error if r is not a valid rule for the directory at a path.
func (r *Rule) Check(dir string) error {
	for _, text := range []string{dir, r.Match, r.Marker, r.CopyTo} {
		if len(text) > maxText || !utf8.ValidString(text) || strings.ContainsFunc(text, unicode.IsControl) {
			return fmt.Errorf("%.80q must be UTF-8 without control characters, and at most %d bytes long", text, maxText)
		}
	}
	for _, d := range []time.Duration{r.Settle, r.DeleteAfter, r.CodeAfter, r.DiskAfter, r.RemoteAfter, r.PurgeAfter} {
		if d != 0 && (d < time.Second || d > maxAge) {
			return fmt.Errorf("the duration %v is not between 1s and %s", d, parse.FormatAge(maxAge))
		}
	}
	switch err := glob.Check(r.Match); {
	case volume.CheckName(r.Match) != cluster.OK:
		return fmt.Errorf("match is %q: it must be a pattern for names in the directory, without slashes, such as 'step-*'", r.Match)
	case err != nil:
		return fmt.Errorf("match is %q: %w", r.Match, err)
	case r.Marker != "" && volume.CheckImportPath(r.Marker) != cluster.OK:
		return fmt.Errorf("marker is %q: it must be a relative path inside an entry, such as .metadata", r.Marker)
	case r.Keep < 0 || r.Keep > volume.MaxSuccessors:
		return fmt.Errorf("keep is %d: it must be 1 to %d, or 0 for off", r.Keep, volume.MaxSuccessors)
	case r.CodeAfter != 0 && r.Code == "", r.DiskAfter != 0 && r.Disk == "", r.RemoteAfter != 0 && r.Remote == "":
		return errors.New("an age for a move needs its destination: give ec, disk or remote with it")
	case r.Purges() && *r != Rule{Match: r.Match, PurgeAfter: r.PurgeAfter, Trash: r.Trash, NoTrash: r.NoTrash, Brake: r.Brake}:
		return errors.New("a rule with purge_after takes only a pattern, trash and brake: use a separate rule, with another pattern or directory")
	case !r.Deletes() && !r.Moves() && r.CopyTo == "":
		return errors.New("the rule has no action: give a number to keep, an age to delete after, or a destination to move or copy to")
	}
	return cmp.Or(r.Safety().Check(), r.checkClass())
}

func (r *Rule) checkClass() (err error) {
	if r.Code != "" {
		_, err = cluster.ParseCode(r.Code)
	}
	if err == nil && r.Disk != "" {
		_, err = cluster.ParseDiskClass(r.Disk)
	}
	return err
}

// A Spec is a checked rule with its directory and remotes.
type Spec struct {
	Rule
	Dir        string           `json:"dir"` // "" for the volume's root, "/a/b" below it
	RemoteID   cluster.RemoteID `json:"remote_id,omitempty"`
	CopyRemote cluster.RemoteID `json:"copy_remote,omitempty"`
	CopyPrefix string           `json:"copy_prefix,omitempty"`
	Removed    bool             `json:"removed,omitempty"` // the job only finishes its deletion and frees its claims
	// Glob makes Dir a pattern.
	Glob   bool    `json:"glob,omitempty"`
	Graces []grace `json:"graces,omitempty"`
	// Consented is when an administrator last confirmed the rule, or 0. Release 0.5 did not record it.
	Consented cluster.Time `json:"consented,omitempty"`
}

// ClassAt returns class c with the moves that are due at an age.
func (s *Spec) ClassAt(c cluster.Class, age time.Duration) cluster.Class {
	if s.Code != "" && age >= s.CodeAfter {
		c.Code, _ = cluster.ParseCode(s.Code)
	}
	if s.Disk != "" && age >= s.DiskAfter {
		c.Disk, _ = cluster.ParseDiskClass(s.Disk)
	}
	if s.RemoteID != 0 && age >= s.RemoteAfter {
		c.Remote, c.RemoteAfter = s.RemoteID, 0
	}
	return c
}
