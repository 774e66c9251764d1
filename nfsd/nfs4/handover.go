package nfs4

import (
	"context"
	"errors"
	"fmt"

	"github.com/hawserfs/hawser/vfs"
)

// Opens for reading are known to their front-end only. Handing an identity over, that
// one tells the next of them, and keeps the files open until the next one has answered
// for those that were removed meanwhile. So no file is without anybody who knows of its
// opens, and nothing has to be recorded of the many that are never removed.
//
//	old one: Quiesce, Opens … Abandon … LetGo
//	new one:                New with Config.Opens, Start … Settle

// maxOpensPart is the most bytes of what Opens returns at a time.
const maxOpensPart = 1 << 20

// Opens returns what Config.Opens of the Program is to be told that serves the identity
// next. Quiesce must have returned, and then FS.Flush or what else waits for the opens that
// are being recorded.
func (p *Program) Opens() [][]byte { return p.state.Opens(maxOpensPart) }

// inherit brings in what the front-end before has told. What can't be read is as if it had
// not been told; that one then keeps the files for a while.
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

// Settle returns when the front-end that has told Config.Opens may let the files go. After
// an error it is to be called again.
func (p *Program) Settle(ctx context.Context) error { return p.settled(ctx) }

// LetGo closes what the clients have open here, after Abandon: another one serves them.
func (p *Program) LetGo() {
	files := p.state.Clear()
	p.stay()
	for _, f := range files {
		p.fs.Close(f)
	}
}

// leave has nobody asked for the opens of the clients' files any more.
func (p *Program) leave() {
	p.stay()
	cancel := p.fs.Watch(leaver{p})
	p.mu.Lock()
	defer p.mu.Unlock()
	p.leaving = cancel
}

// stay undoes leave.
func (p *Program) stay() {
	p.mu.Lock()
	cancel := p.leaving
	p.leaving = nil
	p.mu.Unlock()
	if cancel != nil {
		cancel()
	}
}

// A leaver is the watcher of a Program whose clients are being handed over.
type leaver struct{ p *Program }

var _ vfs.LeavingWatcher = leaver{}

func (leaver) Unlinked(vfs.File) []vfs.State { return nil }
func (leaver) Unlocked(vfs.File)             {}
func (l leaver) Leaving(f vfs.File) bool     { return l.p.state.Has(f) }
