// Package nfs4test supplies what an nfs4.Program needs from its node, for tests that have no cluster.
package nfs4test

import (
	"context"
	"log/slog"
	"net/netip"
	"reflect"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/internal/fileaudit"
	"github.com/hawserfs/hawser/internal/lockwait"
	"github.com/hawserfs/hawser/nfsd/nfs4"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// New is nfs4.New with the result of Complete.
func New(c nfs4.Config) (*nfs4.Program, error) { return nfs4.New(Complete(c)) }

// Complete fills the zero fields of c, except FS, as for a lone server that exports everything
// and has no successor.
func Complete(c nfs4.Config) nfs4.Config {
	open := exports.Open()
	lone := reflect.ValueOf(nfs4.Config{
		Identity: 1, Epoch: 1, StateKey: [32]byte{1}, ServerOwner: "test", Scope: "test",

		Clients: noRecords{},
		Audit:   noAudit{},
		Exports: exports.NewService(exports.Config{Table: func() *exports.Table { return open }}),
		Waiters: lockwait.NewTable(c.Now, nil),
		Meter:   new(nfs4.Meter),
		Clashes: new(nfs4.NameClashes),
		Logger:  slog.New(slog.DiscardHandler),

		Grace:       func() bool { return false },
		Valid:       func() bool { return true },
		CutOff:      func() bool { return false },
		Lost:        func() {},
		Monitor:     func(context.Context, netip.Addr, netip.Addr) (bool, error) { return false, nil },
		ReclaimLost: func(vfs.File, vfs.Lock) {},
		Conflict:    func(context.Context, uint64) bool { return false },
		SettleOpens: func(context.Context, uint64, vfs.File) error { return nil },
		Witness:     func(context.Context, state.LateClose) bool { return true },
		ResolveName: func(context.Context, string, bool) (uint32, bool, error) { return 0, false, nil },
		Moving:      func(vfs.VolumeID) bool { return false },
		DataServers: func() []nfs4.DataServer { return nil },
		ServesRDMA:  func(cluster.NodeID) bool { return true },
		ClientsAt:   func(netip.Addr) []vfs.ClientRecord { return nil },
		ProbeClient: func(context.Context, netip.AddrPort, netip.Addr) (bool, error) { return false, cluster.ENOTSUP },
		ResetClient: func(context.Context, netip.Addr, netip.Addr) {},
	})
	given := reflect.ValueOf(&c).Elem()
	for i := range given.NumField() {
		if given.Field(i).IsZero() {
			given.Field(i).Set(lone.Field(i))
		}
	}
	return c
}

// noRecords discards the client records.
type noRecords struct{}

func (noRecords) Load(context.Context) ([]vfs.ClientRecord, error)  { return nil, nil }
func (noRecords) Put(context.Context, uint64, []byte, uint64) error { return nil }
func (noRecords) Delete(context.Context, uint64) error              { return nil }

// noAudit discards the access log.
type noAudit struct{}

func (noAudit) Record(fileaudit.Event)       {}
func (noAudit) Found(fileaudit.Target, bool) {}
