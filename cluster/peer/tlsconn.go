package peer

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"sync"

	"github.com/hawserfs/hawser/internal/quickio"
)

// recordBatch is how many bytes of TLS records go into one system call. crypto/tls
// alone would make one for every 16 KiB.
const recordBatch = 256 << 10

// A tlsConn is a TLS connection that batches its records.
type tlsConn struct {
	*tls.Conn
	socket  *batchConn
	peer    *x509.Certificate
	own     *x509.Certificate // only on the side that dialed
	writing sync.Mutex        // serializes batches
}

// handshake runs the TLS handshake of one side on conn, from which first has already been read.
// A server's conf must require a client certificate.
func handshake(ctx context.Context, conn net.Conn, first []byte, side func(net.Conn, *tls.Config) *tls.Conn, conf *tls.Config) (*tlsConn, error) {
	socket := newBatchConn(conn, first)
	c := side(socket, conf)
	if err := c.HandshakeContext(ctx); err != nil {
		return nil, fmt.Errorf("TLS handshake failed: %w", err)
	}
	return &tlsConn{Conn: c, socket: socket, peer: c.ConnectionState().PeerCertificates[0]}, nil
}

// Close skips the closing alert, which can block for 5 s. Peer messages carry their
// lengths, so truncation is detected without it.
func (c *tlsConn) Close() error { return c.socket.Close() }

func (c *tlsConn) Write(p []byte) (int, error) {
	if err := c.writeAll(p); err != nil {
		return 0, err
	}
	return len(p), nil
}

// writeAll is the counterpart of writev.
func (c *tlsConn) writeAll(segments ...[]byte) error {
	c.writing.Lock()
	defer c.writing.Unlock()
	c.socket.begin()
	for _, p := range segments {
		if _, err := c.Conn.Write(p); err != nil {
			_ = c.socket.end()
			return err
		}
	}
	return c.socket.end()
}

// A batchConn buffers all reads, and the writes between begin and end. It passes small ones to quickio.
type batchConn struct {
	net.Conn
	in    *bufio.Reader
	quick io.Writer

	mu  sync.Mutex    // the TLS reader also writes: alerts and key updates
	out *bufio.Writer // nil outside a batch
}

var batchPool = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, recordBatch) }}

func newBatchConn(conn net.Conn, first []byte) *batchConn {
	quick := quickio.New(conn)
	in := bufio.NewReaderSize(io.MultiReader(bytes.NewReader(first), quick), readBuffer)
	return &batchConn{Conn: conn, in: in, quick: quick}
}

func (c *batchConn) Read(p []byte) (int, error) { return c.in.Read(p) }

func (c *batchConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.out != nil {
		return c.out.Write(p)
	}
	return c.quick.Write(p)
}

func (c *batchConn) begin() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.out = batchPool.Get().(*bufio.Writer)
	c.out.Reset(c.quick)
}

func (c *batchConn) end() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	err := c.out.Flush()
	c.out.Reset(nil)
	batchPool.Put(c.out)
	c.out = nil
	return err
}
