package oncrpc

import (
	"context"

	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// A Handler serves the calls of a program.
type Handler interface {
	// ServeRPC executes the call and appends its results, without the RPC header, to reply. The
	// results are dropped unless it returns Success.
	//
	// It runs concurrently with other calls of the same connection. The call, its arguments and
	// everything that aliases them are valid until it returns. Data added with Encoder.Ref must
	// stay valid until its release function is called, which happens exactly once, after the
	// reply is written or discarded. A release function must not call the Conn.
	ServeRPC(call *Call, reply *xdr.Encoder) AcceptStat
}

// HandlerFunc adapts a function to Handler.
type HandlerFunc func(call *Call, reply *xdr.Encoder) AcceptStat

// ServeRPC calls f.
func (f HandlerFunc) ServeRPC(call *Call, reply *xdr.Encoder) AcceptStat { return f(call, reply) }

// A Program is what a Server serves under a program number.
type Program struct {
	Number                 uint32
	MinVersion, MaxVersion uint32 // others get PROG_MISMATCH
	Handler                Handler
	// UDP makes the program available to Server.ServeDatagram too.
	UDP bool
}

// A Call is a call being served.
type Call struct {
	XID       uint32
	Program   uint32
	Version   uint32
	Procedure uint32
	Cred      Cred
	Args      *xdr.Decoder
	Conn      *Conn
	Transport TransportSecurity // protects this call and its reply
	// Trace is nil without Config.Observe. Only the handler's goroutine may use it.
	Trace *optrace.Trace

	ctx      context.Context
	exchange *exchange // nil if the call was not created by a Server
	chunks   *rdmaCall // nil unless the transport is RDMA
	silent   bool      // see OmitReply
}

// OmitReply makes the call end without a reply, and keeps the connection open. It returns false if
// the transport needs a reply, as RDMA does to return a credit.
func (c *Call) OmitReply() bool {
	c.silent = c.exchange != nil && c.Conn.rdma == nil
	return c.silent
}

// Context returns a context that ends when the server is closed. It outlives the connection,
// because a client may ask for the result of an operation again on another connection.
func (c *Call) Context() context.Context {
	if c.ctx == nil {
		return context.Background() // the call was not created by a Server
	}
	return c.ctx
}

// WithContext sets the context of a call, and returns the call. If a Server has created the call,
// ctx must be derived from its context.
func (c *Call) WithContext(ctx context.Context) *Call {
	c.ctx = ctx
	return c
}

// A Cred is a credential.
type Cred struct {
	Flavor Flavor
	Sys    *AuthSys // not nil if and only if Flavor is AuthSysF
	GSS    *GSSCred // in a served call, not nil if and only if Flavor is RPCSecGSS
}

// Unresolved reports whether the caller's ids or groups are unknown, because the user database has not answered.
func (c *Cred) Unresolved() bool {
	if c.Sys != nil {
		return c.Sys.Unresolved
	}
	return c.GSS != nil && c.GSS.Unresolved
}

// Limits of AUTH_SYS (RFC 5531 appendix A).
const (
	maxMachine = 255
	// MaxGroups is how many supplementary groups a credential can name.
	MaxGroups = 16
)

// An AuthSys is the body of an AUTH_SYS credential (RFC 5531 appendix A).
type AuthSys struct {
	Stamp   uint32
	Machine []byte // aliases the request
	UID     uint32
	GID     uint32
	GIDs    []uint32 // at most MaxGroups
	// Unresolved is set by a server that looks up groups and has no answer. The program should ask the client to retry.
	Unresolved bool

	groups [MaxGroups]uint32 // backs GIDs after decoding
}

// decode parses the body of a credential, and reports whether it is well-formed.
func (a *AuthSys) decode(body []byte) bool {
	var d xdr.Decoder
	d.Init(body)
	a.Unresolved = false
	a.Stamp = d.Uint32()
	a.Machine = d.Opaque(maxMachine)
	a.UID = d.Uint32()
	a.GID = d.Uint32()
	n := d.Count(MaxGroups, 4)
	for i := range n {
		a.groups[i] = d.Uint32()
	}
	a.GIDs = a.groups[:n]
	return d.Err() == nil && d.Remaining() == 0
}

// append appends the credential, flavor and length included.
func (c *Cred) append(e *xdr.Encoder) {
	e.Uint32(uint32(c.Flavor))
	m := e.Reserve32()
	if a := c.Sys; c.Flavor == AuthSysF && a != nil {
		e.Uint32(a.Stamp)
		e.Opaque(a.Machine)
		e.Uint32(a.UID)
		e.Uint32(a.GID)
		e.Uint32(uint32(len(a.GIDs)))
		for _, g := range a.GIDs {
			e.Uint32(g)
		}
	}
	e.PutUint32At(m, uint32(e.Since(m)))
}
