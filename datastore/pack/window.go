package pack

import (
	"context"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// A List is a list of marks.
type List uint8

// The lists of marks.
const (
	Files   List = iota // whole files, from before the volume began to mark windows
	Written             // windows with new inline data or short extents
	Parked              // fragmented windows that wait to be joined
)

// A WindowMark is the mark of a window, with the window's age.
type WindowMark struct {
	Mark
	Last   time.Time // of the last write that marked the window
	Since  time.Time // when the window was first marked, or its inline data was last packed
	Inline uint64    // bytes
}

const (
	// One pass visits up to maxParked parked windows. It stops earlier once it has joined
	// maxJoined bytes of them, or has read maxFutile extents of windows that must wait.
	maxParked = 1024
	maxJoined = 256 << 20
	maxFutile = 16384
	// maxPatience is the longest wait for an expensive join, in multiples of Linger.
	maxPatience = 256
)

// age returns how long ago t was. A time that a wrong clock has put far into the future counts as
// old, so that it cannot suspend packing.
func (p *Packer) age(now, t time.Time) time.Duration {
	age := now.Sub(t)
	if age < -p.cfg.Linger {
		return p.cfg.Linger
	}
	return age
}

// pressed reports whether the volume has so much inline data that packing it comes before all else.
func (p *Packer) pressed() bool {
	return p.cfg.MaxInline > 0 && p.cfg.Volume.InlineBytes() >= p.cfg.MaxInline/2
}

// packWritten packs the written windows that are due.
func (p *Packer) packWritten(ctx context.Context, b *batches) error {
	pressed := p.pressed()
	for from := (Mark{List: Written}); ; {
		marks := p.cfg.Volume.Windows(from, markPage)
		for _, m := range marks {
			quiet := p.age(b.now, m.Last) >= p.cfg.After
			overdue := p.age(b.now, m.Since) >= p.cfg.Linger
			urgent := pressed && m.Inline > 0
			if !quiet && !overdue && !urgent {
				b.wait(m.Ino)
				continue
			}
			pressed = pressed || p.pressed()
			if _, err := p.packWindow(ctx, b, m, !pressed); err != nil {
				return err
			}
		}
		if len(marks) < markPage {
			return nil
		}
		from = marks[markPage-1].Mark
		from.Window++
	}
}

// joinParked judges the next parked windows again. Nothing announces that a snapshot or a clone
// has released their data, so successive passes go round the list.
func (p *Packer) joinParked(ctx context.Context, b *batches) error {
	marks := p.cfg.Volume.Windows(p.parked, maxParked)
	var joined, futile uint64
	for _, m := range marks {
		if joined >= maxJoined || futile >= maxFutile || joined > 0 && p.pressed() {
			return nil
		}
		p.parked = m.Mark
		p.parked.Window++
		if p.cfg.Volume.IsWritten(m.Ino, m.Window) {
			continue
		}
		found, err := p.packWindow(ctx, b, m, true)
		if err != nil {
			return err
		}
		joined += found.joined
		if found.joined == 0 {
			futile += found.extents
		}
	}
	if len(marks) < maxParked {
		p.parked = Mark{List: Parked}
	}
	return nil
}

// packWindow adds the movable pieces of a marked window to the batches.
func (p *Packer) packWindow(ctx context.Context, b *batches, m WindowMark, mayJoin bool) (findings, error) {
	f, ok := p.cfg.Volume.File(m.Ino)
	if !ok || f.Size <= InlineLimit {
		b.done(m.Mark)
		return findings{}, b.flushManyMarks(ctx)
	}
	pl := p.newPlanner(m.Ino, &f)
	pl.off, pl.end = m.Window*window, (m.Window+1)*window
	rest := p.restOf(m.Ino, &f)
	if mayJoin {
		age := p.age(b.now, m.Last)
		fileRests := p.age(b.now, f.Changed) >= rest.needed
		pl.joins = joinPolicy{cheap: true, few: age >= p.cfg.Linger, expensive: fileRests || age >= maxPatience*p.cfg.Linger}
	}
	f.Changed = m.Since // a small batch waits by the age of its windows
	err := p.packRange(ctx, b, &pl, &f, m.Mark)
	if pl.expensive {
		p.rests.PutBounded(m.Ino, rest, maxSeen)
	}
	return pl.findings, err
}

// A rest is a period in which a file does not change.
type rest struct {
	began  time.Time
	needed time.Duration // before the file's windows are joined at any cost
}

// restOf returns a file's current rest. A change after an expensive join doubles the needed
// time, so that a file that is written in bursts is not rewritten after each burst.
func (p *Packer) restOf(ino cluster.Ino, f *File) rest {
	last, ok := p.rests.Get(ino)
	switch {
	case !ok:
		return rest{began: f.Changed, needed: p.cfg.Linger}
	case last.began.Equal(f.Changed):
		return last
	}
	return rest{began: f.Changed, needed: min(2*last.needed, maxPatience*p.cfg.Linger)}
}
