package rescue

import (
	"encoding/binary"
	"io"
	"net"

	nfs "github.com/willscott/go-nfs"

	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

const (
	poolSize     = 8
	lastFragment = 1 << 31 // RFC 5531 §11
)

// A pool holds idle in-memory connections to go-nfs, which executes one call at a time on each.
type pool chan net.Conn

func startPool(h nfs.Handler) pool {
	p := make(pool, poolSize)
	var ln pipeListener
	for range poolSize {
		near, far := net.Pipe()
		p <- near
		ln = append(ln, far)
	}
	_ = nfs.Serve(&ln, h) // returns net.ErrClosed and keeps serving the accepted connections
	return p
}

func (p pool) close() {
	for range poolSize {
		_ = (<-p).Close()
	}
}

// forward executes call with the given arguments and returns the encoded results.
func (p pool) forward(call *oncrpc.Call, args []byte) ([]byte, error) {
	conn := <-p
	defer func() { p <- conn }()
	request := (&oncrpc.Request{
		Program: call.Program, Version: call.Version, Procedure: call.Procedure,
		Encode: func(e *xdr.Encoder) { e.Raw(args) },
	}).Marshal()
	mark := binary.BigEndian.AppendUint32(nil, lastFragment|uint32(len(request)))
	// One write, because go-nfs does not complete short reads of a file handle.
	if _, err := conn.Write(append(mark, request...)); err != nil {
		return nil, err
	}
	if _, err := io.ReadFull(conn, mark); err != nil {
		return nil, err
	}
	reply := make([]byte, binary.BigEndian.Uint32(mark)&^lastFragment)
	if _, err := io.ReadFull(conn, reply); err != nil {
		return nil, err
	}
	_, results, err := oncrpc.ParseReply(reply)
	if err != nil {
		return nil, err
	}
	return reply[len(reply)-results.Remaining():], nil
}

// A pipeListener accepts a fixed list of connections.
type pipeListener []net.Conn

func (l *pipeListener) Accept() (net.Conn, error) {
	if len(*l) == 0 {
		return nil, net.ErrClosed
	}
	conn := (*l)[0]
	*l = (*l)[1:]
	return conn, nil
}

func (*pipeListener) Close() error   { return nil }
func (*pipeListener) Addr() net.Addr { return &net.UnixAddr{Net: "pipe"} }
