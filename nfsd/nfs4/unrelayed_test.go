package nfs4

import (
	"slices"
	"testing"

	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// delaysMove reports whether a stored record makes the move of a volume wait.
func (r *memRegistry) delaysMove(id vfs.VolumeID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for client, record := range r.records {
		if state.UnrelayedPeer(vfs.ClientRecord{ID: client, Record: record}, id) != "" {
			return true
		}
	}
	return false
}

// doAs executes a request in the session, with the connection and security of call.
func (s *sess) doAs(call oncrpc.Call, ops ...op) proto.Status {
	s.seq[0]++
	var in, out xdr.Encoder
	in.String("")
	in.Uint32(2)
	in.Uint32(uint32(1 + len(ops)))
	for _, o := range slices.Insert(ops, 0, s.sequence(0, s.seq[0])) {
		o(&in)
	}
	call.Procedure, call.Args = proto.ProcCompound, xdr.NewDecoder(in.Bytes())
	s.r.p.ServeRPC(call.WithContext(s.t.Context()), &out)
	return proto.Status(xdr.NewDecoder(out.AppendTo(nil)).Uint32())
}

// TestUnrelayedUseIsRecorded checks that a Linux client can use a volume with Kerberos, TLS or RDMA only
// once its record says so, and that nothing else delays a move.
func TestUnrelayedUseIsRecorded(t *testing.T) {
	const linux = "Linux NFSv4.2 host"
	kerberos := oncrpc.Call{Cred: withGSS(oncrpc.GSSIntegrity, 0)}
	for name, c := range map[string]struct {
		owner  string
		call   oncrpc.Call
		delays bool
	}{
		"Kerberos":  {linux, kerberos, true},
		"TLS":       {linux, oncrpc.Call{Cred: user(0), Transport: oncrpc.TransportTLS}, true},
		"RDMA":      {linux, oncrpc.Call{Cred: user(0), Conn: rdmaConn(t)}, true},
		"plain":     {linux, oncrpc.Call{Cred: user(0)}, false},
		"not Linux": {"host", kerberos, false},
	} {
		t.Run(name, func(t *testing.T) {
			reg := newRegistry()
			r := newRig(t, reg.with)
			s := r.newSession(c.owner)
			root := s.root()
			id := mustFile(t, r, root).Volume
			reg.fail.Store(true)
			if st := s.doAs(c.call, putfh(root)); (st == proto.ErrDelay) != c.delays {
				t.Errorf("while no record can be stored, PUTFH returns %v", st)
			}
			reg.fail.Store(false)
			if st := s.doAs(c.call, putfh(root)); st != proto.OK {
				t.Fatal(st)
			}
			if reg.delaysMove(id) != c.delays || reg.delaysMove(id+1) {
				t.Errorf("the client delays the move of its volume: %v, and of another: %v", reg.delaysMove(id), reg.delaysMove(id+1))
			}
			reg.fail.Store(true)
			if st := s.doAs(c.call, putfh(root)); st != proto.OK {
				t.Errorf("a later request depends on the store: %v", st)
			}
		})
	}
}

// TestClientWithoutMigrationDelaysMove uses a volume with clients that do not announce support for migration. The move of that
// volume must wait for such a client, unless it is Linux, which follows anyway.
func TestClientWithoutMigrationDelaysMove(t *testing.T) {
	for owner, want := range map[string]bool{"program": true, "Linux NFSv4.2 host": false} {
		reg := newRegistry()
		r := newRig(t, reg.with)
		s := r.mountWithFlags(r.dial(), owner, 1, proto.ExchgIDFlagSuppMovedRefer)
		root := s.root()
		s.do(putfh(root)).is(proto.OK)
		if id := mustFile(t, r, root).Volume; reg.delaysMove(id) != want || reg.delaysMove(id+1) {
			t.Errorf("%s delays the move of its volume: %v, and of another: %v", owner, reg.delaysMove(id), reg.delaysMove(id+1))
		}
	}
}

func TestLinuxV40DelaysEveryMove(t *testing.T) {
	reg := newRegistry()
	r := newRig(t, reg.with)
	r.mounted(client.Options{V40: true, Owner: []byte("host")})
	if reg.delaysMove(7) {
		t.Error("a client that is not Linux delays a move")
	}
	r.mounted(client.Options{V40: true, Owner: []byte("Linux NFSv4.0 host/192.0.2.1")})
	if !reg.delaysMove(7) {
		t.Error("Linux delays no move")
	}
}
