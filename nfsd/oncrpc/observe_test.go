package oncrpc

import (
	"net"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

func TestSlowClientIsTransferTime(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		type spent = [optrace.NumPhases]time.Duration
		handler := HandlerFunc(func(call *Call, _ *xdr.Encoder) AcceptStat {
			call.Trace.Describe(optrace.V3, nil, optrace.File{})
			call.Trace.Enter(optrace.Raft)
			time.Sleep(10 * time.Nanosecond)
			return Success
		})
		observed := make(chan spent, 1)
		s := NewServer(Config{Programs: []Program{{Number: 1, Handler: handler}}, Observe: func(x *optrace.Trace) { observed <- x.Spent }})
		defer s.Close()
		client, server := net.Pipe()
		defer client.Close()
		if _, err := s.Attach(server); err != nil {
			t.Fatal(err)
		}
		for range 2 { // the second call reuses the trace
			call := record(callBody(1, 1, 0, 1))
			write(t, client, call[:20])
			time.Sleep(1 * time.Nanosecond)
			write(t, client, call[20:])
			time.Sleep(110 * time.Nanosecond)
			readRecord(t, client)
			if got, want := <-observed, (spent{optrace.Raft: 10, optrace.Transfer: 101}); got != want {
				t.Errorf("got %v, want %v", got, want)
			}
		}
	})
}
