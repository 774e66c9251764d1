package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"reflect"
	"syscall"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/wait"
)

// A Client sends the calls of Endpoints to a node's Server.
type Client struct {
	Endpoints
	// Command names the subcommand that makes the calls, for the audit log. It may be empty.
	Command string

	socket string
	http   *http.Client
	// explain adds the likely cause and a remedy to the error of a request that got no response.
	explain func(context.Context, error) error
}

// Dial returns a client of the node whose admin socket is at path.
func Dial(path string) *Client { return newClient(path, socketTransport(path)) }

func socketTransport(path string) http.RoundTripper {
	return &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			var d net.Dialer
			return d.DialContext(ctx, "unix", path)
		},
	}
}

func newClient(socket string, transport http.RoundTripper) *Client {
	c := &Client{socket: socket, http: &http.Client{Transport: transport}}
	c.explain = c.explainSocket
	for _, r := range Routes {
		r.in(&c.Endpoints).Set(reflect.MakeFunc(r.Type, func(args []reflect.Value) (out []reflect.Value) {
			var result any
			if r.result != nil {
				v := reflect.New(r.result)
				result, out = v.Interface(), append(out, v.Elem())
			}
			err := c.call(args[0].Interface().(context.Context), r, args[1:], result)
			return append(out, reflect.ValueOf(&err).Elem())
		}))
	}
	return c
}

// `systemctl start` returns before the server listens, so a node's first request waits for it.
const (
	startupWait = 10 * time.Second
	startupPoll = 100 * time.Millisecond
)

// NotRunning reports whether a request was not sent because no server listens on the socket.
func NotRunning(err error) bool {
	return errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ECONNREFUSED)
}

// call makes one call, and stores its result unless result is nil.
func (c *Client) call(ctx context.Context, r *Route, args []reflect.Value, result any) error {
	body, err := c.send(ctx, r, args[:len(r.params)])
	for start := time.Now(); r.startup && NotRunning(err) && time.Since(start) < startupWait && wait.Sleep(ctx, startupPoll); {
		body, err = c.send(ctx, r, args[:len(r.params)])
	}
	if err != nil {
		return err
	}
	defer body.Close()
	switch d := json.NewDecoder(body); {
	case r.event != nil:
		return r.readStream(ctx, d, args[len(args)-1], result)
	case result != nil:
		return d.Decode(result)
	}
	return nil
}

// readStream passes events to report until a line holds the result or an error.
func (r *Route) readStream(ctx context.Context, d *json.Decoder, report reflect.Value, result any) error {
	const resume = "completed work is kept, so repeat the command"
	for {
		var line json.RawMessage
		var fields map[string]json.RawMessage
		var f failure
		var err error
		if r.eventKey == "" {
			if err = d.Decode(&line); err == nil {
				err = errors.Join(json.Unmarshal(line, &fields), json.Unmarshal(line, &f))
			}
		} else if err = d.Decode(&fields); err == nil && fields["error"] != nil { // large events are not parsed again for it
			line, _ = json.Marshal(fields) // they are valid JSON
			err = json.Unmarshal(line, &f)
		}
		switch {
		case ctx.Err() != nil:
			return fmt.Errorf("interrupted (%w): %s", ctx.Err(), resume)
		case err != nil:
			return fmt.Errorf("lost the connection to the server (%w): %s", err, resume)
		case f.Error != "":
			return f.err()
		case fields["done"] != nil:
			return json.Unmarshal(fields["done"], result)
		case r.eventKey != "":
			line = fields[r.eventKey]
		}
		event := reflect.New(r.event)
		if err := json.Unmarshal(line, event.Interface()); err != nil {
			return err
		}
		report.Call([]reflect.Value{event.Elem()})
	}
}

// send makes a request and returns the body of the response, or its error.
func (c *Client) send(ctx context.Context, r *Route, args []reflect.Value) (io.ReadCloser, error) {
	query, err := r.encodeQuery(args)
	var body []byte
	if r.hasBody() {
		body, err = json.Marshal(args[0].Interface())
	}
	if err != nil {
		return nil, err
	}
	target := url.URL{Scheme: "http", Host: "hawser", Path: r.Path, RawQuery: query}
	req, err := http.NewRequestWithContext(ctx, r.Method, target.String(), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if c.Command != "" {
		req.Header.Set(commandHeader, c.Command)
	}
	missing := missingHandler(ctx)
	if missing != nil {
		req.Header.Set(partialHeader, "1")
	}
	response, err := c.http.Do(req)
	if err != nil {
		return nil, c.explain(ctx, err)
	}
	if response.StatusCode == http.StatusOK {
		for _, reason := range response.Header.Values(missingHeader) {
			if missing != nil {
				missing(reason)
			}
		}
		return response.Body, nil
	}
	defer response.Body.Close()
	var f failure
	switch err := json.NewDecoder(response.Body).Decode(&f); {
	case err == nil && f.Error != "":
		return nil, f.err()
	case response.StatusCode == http.StatusNotFound, response.StatusCode == http.StatusMethodNotAllowed:
		return nil, cluster.ENOTSUP.Errorf("unexpected response from the server: %s; check that it runs the same version as this command", response.Status)
	}
	// The reply was cut off, or is a proxy's.
	return nil, fmt.Errorf("unexpected response from the server: %s; check whether the command took effect", response.Status)
}

func (c *Client) explainSocket(ctx context.Context, err error) error {
	var op *net.OpError
	if reason, ok := errors.AsType[*unsentError](err); ok {
		return reason
	}
	switch dial := errors.As(err, &op) && op.Op == "dial"; {
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return fmt.Errorf("request to the server at %s timed out (%w): check `hawser status` for a lost quorum", c.socket, ctx.Err())
	case ctx.Err() != nil:
		return fmt.Errorf("interrupted before the server replied: %w", ctx.Err())
	case dial && errors.Is(err, os.ErrPermission):
		return fmt.Errorf("admin socket %s: %w: run this as the user that the server runs as", c.socket, op.Err)
	case dial:
		return fmt.Errorf("cannot connect to the server at %s (%w): this command must run on a node of the cluster; "+
			"if this machine is one, start it with `hawser server`, or select it with --config", c.socket, op.Err)
	}
	return fmt.Errorf("lost the connection to the server at %s (%w): check its log, then retry", c.socket, err)
}
