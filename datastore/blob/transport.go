package blob

import (
	"context"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
)

// A Request is what the client sends.
type Request struct {
	Group cluster.GroupID
	Head  []byte
	Body  []byte // valid until Serve returns
}

// A Reply is what the server answers.
type Reply struct {
	Head []byte
	Body [][]byte
	File peer.FileRange // comes after Body
	Done func()         // if not nil, must be called once after Body and File are sent or discarded
}

// A Response is a reply as the client receives it. Free releases the memory of Body.
type Response struct {
	Head []byte
	Body []byte
	Free func()
}

// A Transport carries requests to the server of the node at addr. Call returns the error from
// Serve, or the reason why there was no reply. It returns promptly when ctx is cancelled, and
// never uses body after it returns.
type Transport interface {
	Call(ctx context.Context, addr string, g cluster.GroupID, head []byte, body ...[]byte) (Response, error)
}

// A Filler is a Transport that can receive directly into the caller's memory. If the reply's
// body has before+len(dst) bytes, CallInto puts the last len(dst) of them into dst, returns the
// rest as the response's body, and sets filled. It never writes to dst after it returns.
type Filler interface {
	Transport
	CallInto(ctx context.Context, addr string, g cluster.GroupID, head []byte, before int, dst []byte) (r Response, filled bool, err error)
}
