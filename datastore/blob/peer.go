package blob

import (
	"context"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
)

// OverPeer returns the transport over a node's peer endpoint. It is a Filler.
func OverPeer(ep *peer.Endpoint) Transport { return overPeer{ep} }

var _ Filler = overPeer{}

type overPeer struct{ ep *peer.Endpoint }

func (t overPeer) Call(ctx context.Context, addr string, g cluster.GroupID, head []byte, body ...[]byte) (Response, error) {
	r, err := t.ep.Call(forStore(ctx, head), addr, peer.ServiceBlob, g, head, body...)
	if err != nil {
		return Response{}, err
	}
	return Response{Head: r.Head, Body: r.Body, Free: r.Release}, nil
}

func (t overPeer) CallInto(ctx context.Context, addr string, g cluster.GroupID, head []byte, before int, dst []byte) (Response, bool, error) {
	into := peer.Into{Before: before, Dst: dst}
	r, err := t.ep.CallInto(forStore(ctx, head), addr, peer.ServiceBlob, g, &into, head)
	if err != nil {
		return Response{}, false, err
	}
	return Response{Head: r.Head, Body: r.Body, Free: r.Release}, into.Done, nil
}

// forStore charges a request to its store's share of the connection.
func forStore(ctx context.Context, head []byte) context.Context {
	h, _ := parseHead(head) // the server reports an invalid head
	return peer.ForStore(ctx, h.store)
}

// Handle is the server's peer.Handler for peer.ServiceBlob.
func (s *Server) Handle(ctx context.Context, req *peer.Request) (peer.Reply, error) {
	if key, ok := s.forwardable(req); ok {
		s.arrivals.publish(key, req)
		defer s.arrivals.release(key)
	}
	r, err := s.Serve(ctx, &Request{Group: req.Group, Head: req.Head, Body: req.Body})
	if err != nil {
		return peer.Reply{}, err
	}
	return peer.Reply{Head: r.Head, Body: r.Body, File: r.File, Done: r.Done}, nil
}

// forwardable returns the key of a put, unless its store is full: forwarding it would
// then leave an unused replica on another store, when space is scarce.
func (s *Server) forwardable(req *peer.Request) (cluster.BlobKey, bool) {
	h, err := parseHead(req.Head)
	if err != nil || h.op != opPut {
		return cluster.BlobKey{}, false
	}
	st, ok := s.Local(h.store)
	return h.key(req.Group), ok && s.admit(st, h.flags&putUpkeep != 0) == nil
}
