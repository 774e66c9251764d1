package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"unicode"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/treewalk"
)

// These limits keep a cursor with two backups below volume.MaxJobData.
const (
	maxNamedGaps = 8
	maxGapText   = 200 // bytes of a path or a reason
)

// Gaps describes the file data that a backup or a restore lacks. A restored file has a hole there.
type Gaps struct {
	Files uint64 `json:"files"`
	Bytes uint64 `json:"bytes"`
	First []Gap  `json:"first"` // of the files
	// Last is the inode that was counted last.
	Last cluster.Ino `json:"last_inode"`
}

// A Gap is a file with missing data.
type Gap struct {
	Ino    cluster.Ino `json:"inode"`
	Path   string      `json:"path,omitempty"` // escaped, within the volume or the restored tree
	Reason string      `json:"reason"`
}

// add returns g, which may be nil, with more missing bytes. The calls for one file are consecutive.
func (g *Gaps) add(ino cluster.Ino, bytes uint64, reason string) *Gaps {
	if g == nil {
		g = &Gaps{}
	}
	if g.Bytes += bytes; g.Last == ino {
		return g
	}
	if g.Files, g.Last = g.Files+1, ino; len(g.First) < maxNamedGaps {
		g.First = append(g.First, Gap{Ino: ino, Reason: gapText(reason)})
	}
	return g
}

// plus returns the gaps of g and other, either of which may be nil. A file in both counts twice.
func (g *Gaps) plus(other *Gaps) *Gaps {
	if g == nil || other == nil {
		return cmp.Or(g, other)
	}
	first := slices.Concat(g.First, other.First)
	return &Gaps{Files: g.Files + other.Files, Bytes: g.Bytes + other.Bytes, First: first[:min(len(first), maxNamedGaps)]}
}

func gapText(text string) string {
	text = strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return '?'
	}, text)
	if len(text) > maxGapText {
		text = strings.ToValidUTF8(text[:maxGapText/2]+"..."+text[len(text)-maxGapText/2:], "")
	}
	return text
}

// String names the files.
func (g *Gaps) String() string {
	var files []string
	for _, f := range g.First {
		name := fmt.Sprint("inode ", f.Ino)
		if f.Path != "" {
			name = fmt.Sprintf("%q", f.Path)
		}
		files = append(files, fmt.Sprintf("%s (%s)", name, f.Reason))
	}
	if more := g.Files - uint64(len(g.First)); more > 0 {
		files = append(files, fmt.Sprint(more, " more"))
	}
	return fmt.Sprintf("up to %d bytes are missing from %s", g.Bytes, strings.Join(files, ", "))
}

// name looks for the paths of the first files in the tree at root. It may read every directory.
func (g *Gaps) name(ctx context.Context, v volume.View, root cluster.Ino) {
	if g == nil {
		return
	}
	unnamed := func(f Gap) bool { return f.Path == "" }
	// If ctx ends, the remaining files are shown by their inode numbers.
	_ = treewalk.Walk(ctx, v.ReadDir, treewalk.Dir(root), treewalk.Rules{}, func(n *treewalk.Node) error {
		if i := slices.IndexFunc(g.First, func(f Gap) bool { return f.Ino == n.Ino && unnamed(f) }); i >= 0 && !n.IsDir() {
			g.First[i].Path = gapText(bytename.Escape(n.Path()))
		}
		if !slices.ContainsFunc(g.First, unnamed) {
			return treewalk.ErrStop
		}
		return nil
	})
}

// missing returns the records of the chunks that a backup lacks. Each has one hole, as long as the chunk's data.
func (b bucket) missing(ctx context.Context, m *manifest, after position) records {
	return filter(b.records(ctx, m.Chain, m.Missing, after), func(r *record) bool { return len(r.pieces) == 1 })
}

// withRetries adds the chunks that the previous backup lacks to a stream of differences, and marks them.
func (s *scanner) withRetries(differences iter.Seq2[*difference, error], missing records) iter.Seq2[*difference, error] {
	return func(yield func(*difference, error) bool) {
		next, stop := iter.Pull2(missing)
		defer stop()
		r, err, _ := next()
		// retryUpTo emits the missing chunks before d, or all of them for nil. Their files have not changed.
		retryUpTo := func(d *difference) bool {
			for ; r != nil && (d == nil || r.Compare(d.UpdateKey) <= 0); r, err, _ = next() {
				if d != nil && r.UpdateKey == d.UpdateKey {
					d.retry = true
					continue
				}
				a, _ := s.to.Inode(r.Ino)
				retry := &difference{UpdateKey: r.UpdateKey, inode: &volume.Change{To: a}, retry: true}
				if a.Nlink > 0 && !yield(retry, nil) {
					return false
				}
			}
			if err != nil {
				yield(nil, err)
			}
			return err == nil
		}
		for d, err := range differences {
			if err != nil {
				yield(nil, err)
				return
			}
			if !retryUpTo(d) || !yield(d, nil) {
				return
			}
		}
		retryUpTo(nil)
	}
}

// patience is the number of attempts in a row, over about four minutes, after which a backup
// leaves out the data that is unavailable.
const patience = 8

// maySkip reports whether the backup goes on without a chunk that it has failed to read.
func (t *task) maySkip(ctx context.Context, d *difference, err error) bool {
	e, ok := errors.AsType[*readError](err)
	return ok && ctx.Err() == nil && (e.lost() || d.retry || t.impatient)
}

// skip records that the backup lacks a chunk, and makes the chunk a hole so that no older data shows there.
func (t *task) skip(ctx context.Context, missing *layerWriter, d *difference) error {
	s, size := t.cursor.Pending, chunkLen(d.inode.To.Size, d.Pos)
	if s.Gaps == nil || s.Gaps.Last != d.Ino {
		t.Logger.Warn("backup leaves out unreadable data", "backup", s.Number, "inode", uint64(d.Ino), "offset", d.Pos, "err", d.lost)
	}
	s.Gaps = s.Gaps.add(d.Ino, uint64(size), errors.Unwrap(d.lost).Error())
	d.pieces = []piece{{len: chunkSize, hole: true}}
	return missing.add(ctx, &record{Update: d.Update, backup: s.Number, pieces: []piece{{len: size, hole: true}}})
}

// fetchIntact is fetch, but makes holes of the pieces whose pack is damaged, and marks their records as lost.
func (t *task) fetchIntact(ctx context.Context, id backupID, batch []*record) error {
	if err := t.repo.fetchOrMark(ctx, id.Chain, batch); err != nil {
		return err
	}
	i := slices.IndexFunc(batch, func(r *record) bool { return r.lost != nil })
	if i < 0 {
		return nil
	}
	if t.repo.pruned(ctx, id) {
		return batch[i].lost
	}
	return t.repo.confirmDamage(ctx)
}

// confirmDamage returns an error, which is not errDamaged, if an object may only seem damaged
// because the whole destination is missing or replaced.
func (r *Repository) confirmDamage(ctx context.Context) error {
	if err := r.checkSame(ctx); err != nil {
		return errors.New(err.Error())
	}
	return nil
}

// fetchTarget loads the data of records of the backup that is being restored.
func (t *task) fetchTarget(ctx context.Context, batch []*record) error {
	if t.spec.Partial {
		return t.fetchIntact(ctx, t.cursor.Target.backupID, batch)
	}
	return t.repo.fetch(ctx, t.cursor.Target.Chain, batch)
}

// noteLoss counts the data that a partial restore leaves out of a record.
func (t *task) noteLoss(r *record) {
	if r.lost != nil {
		t.Logger.Warn("restore leaves out damaged data", "inode", uint64(r.Ino), "offset", r.Pos, "err", r.lost)
		t.cursor.Gaps = t.cursor.Gaps.add(r.Ino, uint64(r.lostBytes), r.lost.Error())
	}
}

func withPartialHint(err error) error {
	if errors.Is(err, errDamaged) {
		return fmt.Errorf("%w; to go on without damaged file data, repeat the command with --partial", err)
	}
	return err
}
