package nfs4

import (
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/internal/rpcrdma/requester"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// rdmaConn returns the server's end of an RDMA connection from 127.0.0.1.
func rdmaConn(t *testing.T) *oncrpc.Conn {
	conns := make(chan *oncrpc.Conn, 1)
	c := dialRDMA(t, oncrpc.HandlerFunc(func(call *oncrpc.Call, _ *xdr.Encoder) oncrpc.AcceptStat {
		conns <- call.Conn
		return oncrpc.Success
	}))
	request := oncrpc.Request{Program: proto.Program, Version: 4, Procedure: proto.ProcCompound, Cred: user(0), XID: 1}
	if _, err := c.Do(requester.Call{Message: request.Marshal()}); err != nil {
		t.Fatal(err)
	}
	return <-conns
}

func TestExportsOverRDMA(t *testing.T) {
	layoutTest(t, func(t *testing.T, x *layoutRig) {
		c, file := x.a, putfh(x.file.fh)
		tcp, rdma, read := c.conn, rdmaConn(t), readOp(x.file.sid, 0, 4)
		for _, options := range []struct {
			text string
			want proto.Status
		}{
			{"secure,rdma", proto.OK},
			{"insecure", proto.OK},
			{"no_rdma", proto.ErrAccess},
			{"insecure,no_rdma", proto.ErrAccess},
			{"secure", proto.ErrAccess},
		} {
			x.export("/main/p/a *(rw,no_root_squash,"+options.text+")", "/other *(rw,rdma)")
			c.conn = rdma
			c.want(options.want, file, read)
			c.conn = tcp
			c.want(proto.OK, file, read)
		}
		// The cached reply of the last READ is not replayed over RDMA either.
		c.conn = rdma
		c.raw(c.s.sequence(0, c.s.seq[0]), file, read).is(proto.ErrSeqFalseRetry)
	})
}

func TestLayoutsAvoidNodesWithoutRDMA(t *testing.T) {
	layoutTest(t, func(t *testing.T, x *layoutRig) {
		x.export("/main/p/a *(rw,no_root_squash,pnfs,rdma)", "/other *(rw)")
		tcp, layoutget := x.a.conn, layoutgetOp(x.file.sid, proto.LayoutIOModeRead, 4096)
		x.a.conn = rdmaConn(t)
		x.onFile(proto.OK, layoutget)
		x.r.p.cfg.ServesRDMA = func(node cluster.NodeID) bool { return node != "n2" }
		x.onFile(proto.ErrLayoutunavailable, layoutget) // only one data server remains
		x.a.conn = tcp
		x.onFile(proto.OK, layoutget)
	})
}
