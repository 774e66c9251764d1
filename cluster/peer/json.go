package peer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
)

// A Target says where CallJSON sends a request. Only Addr and Service are required.
type Target struct {
	Addr    string
	Service Service
	Group   cluster.GroupID // the zero value is cluster.ClusterGroup
	Head    []byte          // is sent as it is, for a service that has several methods
	Node    cluster.NodeID  // if set, a response from any other node is an error
	Stop    <-chan struct{} // as in Endpoint.CallUntil
	Via     *Probe          // if set, it carries the call, and Stop is ignored
}

// NoBody is the type of a request or reply that has an empty body instead of JSON.
type NoBody struct{}

// A TextError is an error that ServeJSON sends as the head of a successful response, with its
// whole text and without a number. CallJSON returns it.
type TextError string

// Error returns the text.
func (e TextError) Error() string { return string(e) }

// CallJSON calls a service whose request and reply bodies are JSON, and returns the decoded
// reply. Its other errors are those of CallUntil.
func (e *Endpoint) CallJSON[R, Q any](ctx context.Context, to Target, request Q) (reply R, _ error) {
	body, err := encodeJSON(request)
	if err != nil {
		return reply, err
	}
	response, err := e.callTarget(ctx, to, body)
	if err != nil {
		return reply, err
	}
	defer response.Release()
	switch {
	case to.Node != "" && response.From != to.Node:
		return reply, fmt.Errorf("node %s answered at %s", response.From, to.Addr)
	case len(response.Head) > 0:
		return reply, TextError(response.Head)
	}
	return decodeJSON[R](response.Body)
}

func (e *Endpoint) callTarget(ctx context.Context, to Target, body [][]byte) (*Response, error) {
	if to.Via != nil {
		return to.Via.call(ctx, to.Service, to.Group, to.Head, body)
	}
	return e.CallUntil(ctx, to.Stop, to.Addr, to.Service, to.Group, to.Head, body...)
}

// ServeJSON is the body of a Handler for CallJSON. It decodes the request, calls execute and
// encodes its result. It refuses a malformed request with EINVAL.
func (req *Request) ServeJSON[Q, R any](ctx context.Context, execute func(context.Context, Q) (R, error)) (Reply, error) {
	request, err := decodeJSON[Q](req.Body)
	if err != nil {
		return Reply{}, cluster.EINVAL.Errorf("malformed request from %s", req.From)
	}
	reply, err := execute(ctx, request)
	if text, ok := errors.AsType[TextError](err); ok {
		return Reply{Head: []byte(text)}, nil
	}
	if err != nil {
		return Reply{}, err
	}
	body, err := encodeJSON(reply)
	return Reply{Body: body}, err
}

func encodeJSON[T any](v T) ([][]byte, error) {
	if _, empty := any(v).(NoBody); empty {
		return nil, nil
	}
	text, err := json.Marshal(v)
	return [][]byte{text}, err
}

func decodeJSON[T any](body []byte) (v T, err error) {
	if _, empty := any(v).(NoBody); !empty {
		err = json.Unmarshal(body, &v)
	}
	return v, err
}
