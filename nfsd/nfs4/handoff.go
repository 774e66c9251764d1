package nfs4

import (
	"context"
	"errors"
	"fmt"

	"github.com/hawserfs/hawser/vfs"
)

// Read-only opens are known only to their front-end. In a handoff, the old front-end sends them
// to the new one, and keeps the files open until the new one has taken responsibility for those
// that were unlinked meanwhile. Some front-end therefore always knows a file's opens, and the
// many files that are never unlinked need no record.
//
//	old: Quiesce, Opens … Abandon … LetGo
//	new: New with Config.Opens, Start … Settle

// maxOpensPart bounds each part that Opens returns, in bytes.
const maxOpensPart = 1 << 20

// Opens returns the value for Config.Opens of the identity's next Program. The caller must first
// call Quiesce, and then wait for the opens that are being recorded, for example with FS.Flush.
func (p *Program) Opens() [][]byte { return p.state.Opens(maxOpensPart) }

// inherit restores the opens from Config.Opens. If a part is unreadable, Settle fails, and the
// previous front-end keeps its files open for a while.
func (p *Program) inherit() {
	var files []vfs.File
	var fault error
	for _, part := range p.cfg.Opens {
		more, err := p.state.Inherit(part)
		if err != nil {
			fault = fmt.Errorf("nfs4: reading the open-state handoff: %w", err)
			p.log.Error("failed to restore some read-only opens from the handoff", "identity", p.cfg.Identity, "err", err)
		}
		files = append(files, more...)
	}
	p.cfg.Opens = nil
	settled := p.fs.Inherit(files)
	p.settled = func(ctx context.Context) error { return errors.Join(fault, settled(ctx)) }
}

// Settle returns when the front-end that sent Config.Opens may close its files. The caller
// should retry after an error.
func (p *Program) Settle(ctx context.Context) error { return p.settled(ctx) }

// LetGo closes the clients' files on this front-end. It follows Abandon, once another front-end
// serves the clients.
func (p *Program) LetGo() {
	files := p.state.Clear()
	p.leaving.stop()
	for _, f := range files {
		p.fs.Close(f)
	}
}

// A leaver is the watcher of a Program during a handoff. It tells the file system that the
// opens of the clients' files are being handed off.
type leaver struct{ p *Program }

var _ vfs.LeavingWatcher = leaver{}

func (leaver) Unlinked(vfs.File) []vfs.State { return nil }

func (leaver) Unlocked(vfs.File) {}

func (l leaver) Leaving(f vfs.File) bool { return l.p.state.Has(f) }
