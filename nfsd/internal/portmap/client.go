package portmap

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"time"

	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

const (
	maxReply     = 256 << 10
	maxDatagram  = 8 << 10
	lastFragment = 1 << 31
	// A UDP call is sent at most udpTries times, with a timeout that doubles.
	udpTries   = 5
	udpTimeout = time.Second
)

var errBadReply = errors.New("malformed or oversized RPC reply")

// A Client makes small calls to one program, one at a time. If the context of a call ends
// first, the Client is closed.
type Client struct {
	conn             net.Conn
	udp              bool
	program, version uint32
	xid              uint32
}

func newClient(conn net.Conn, prog, version uint32) *Client {
	_, udp := conn.(*net.UDPConn)
	return &Client{conn: conn, udp: udp, program: prog, version: version, xid: rand.Uint32()}
}

// Close closes the connection.
func (c *Client) Close() error { return c.conn.Close() }

// Send sends a call once and does not wait for a reply.
func (c *Client) Send(ctx context.Context, proc uint32, args []byte) error {
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	_, err := c.conn.Write(c.encode(proc, args))
	return err
}

// Call returns the results of a call. A reply other than SUCCESS is an *oncrpc.CallError.
func (c *Client) Call(ctx context.Context, proc uint32, args []byte) (*xdr.Decoder, error) {
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	call := c.encode(proc, args)
	for try := 0; ; try++ {
		if c.udp {
			_ = c.conn.SetReadDeadline(time.Now().Add(udpTimeout << try)) // fails only after Close
		}
		d, err := c.exchange(call)
		if err == nil {
			return d, nil
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) || try == udpTries-1 {
			return nil, cmp.Or(ctx.Err(), err)
		}
	}
}

func (c *Client) encode(proc uint32, args []byte) []byte {
	c.xid++
	r := oncrpc.Request{
		XID: c.xid, Program: c.program, Version: c.version, Procedure: proc,
		Cred:   oncrpc.Cred{Flavor: oncrpc.AuthSysF, Sys: &oncrpc.AuthSys{Machine: []byte("hawser")}},
		Encode: func(e *xdr.Encoder) { e.Raw(args) },
	}
	call := r.Marshal()
	if c.udp {
		return call
	}
	return append(binary.BigEndian.AppendUint32(nil, lastFragment|uint32(len(call))), call...)
}

// exchange sends a call and reads its reply. It skips replies to earlier calls.
func (c *Client) exchange(call []byte) (*xdr.Decoder, error) {
	if _, err := c.conn.Write(call); err != nil {
		return nil, err
	}
	read := readRecord
	if c.udp {
		read = readDatagram
	}
	for {
		message, err := read(c.conn)
		if err != nil {
			return nil, err
		}
		if xid, results, err := oncrpc.ParseReply(message); xid == c.xid {
			return results, err
		}
	}
}

func readDatagram(r io.Reader) ([]byte, error) {
	b := make([]byte, maxDatagram)
	n, err := r.Read(b)
	return b[:n], err
}

// readRecord joins the fragments of a record (RFC 5531 §11).
func readRecord(r io.Reader) (record []byte, _ error) {
	for mark := uint32(0); mark&lastFragment == 0; {
		if err := binary.Read(r, binary.BigEndian, &mark); err != nil {
			return nil, err
		}
		start, size := len(record), int(mark&^lastFragment)
		if mark == 0 || size > maxReply-start {
			return nil, errBadReply
		}
		record = append(record, make([]byte, size)...)
		if _, err := io.ReadFull(r, record[start:]); err != nil {
			return nil, err
		}
	}
	return record, nil
}
