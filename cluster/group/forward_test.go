package group

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
)

// If the reply to a forwarded batch is lost, each
// caller retries and gets the result of its own command's first execution.
func TestForwardedBatches(t *testing.T) {
	var batches atomic.Int32
	c, l := patient(t)
	l.peer.HandleGroup(peer.ServiceProposeBatch, 7, func(ctx context.Context, req *peer.Request) (peer.Reply, error) {
		r, err := l.group.serveProposeBatch(ctx, req)
		if batches.Add(1) == 1 {
			return peer.Reply{}, cluster.EAGAIN
		}
		return r, err
	})
	f, ctx, next := c.followers()[0], c.ctx(), 0
	burst := func() {
		var wg sync.WaitGroup
		for range 2 * maxBatchCommands {
			next++
			id := fmt.Sprint("k", next)
			wg.Go(func() {
				index, result, err := f.group.Propose(ctx, []byte(id+"="+id))
				if err == nil {
					err = f.group.WaitApplied(ctx, index)
				}
				if want := f.machine.value(id); err != nil || want == "" || string(result) != want {
					t.Errorf("%s: got %q, %v; want %q", id, result, err, want)
				}
			})
		}
		wg.Wait()
	}
	for batches.Load() < 3 && !t.Failed() {
		burst()
	}
}

func TestBatchEncoding(t *testing.T) {
	const request, reply = "\x02ab\x01c", "\x07\x00\xac\x02\x02ok"
	batch := []proposal{{data: []byte("ab"), index: 7}, {data: []byte("c"), index: 300, result: []byte("ok")}}
	if q, r := encodeCommands(batch), encodeOutcomes(batch); string(q) != request || string(r) != reply {
		t.Errorf("got %q and %q, want %q and %q", q, r, request, reply)
	}
	for _, bad := range [][]byte{
		nil, []byte(request[:4]), {0xff}, make([]byte, maxBatchCommands+1), appendField(nil, make([]byte, cluster.MaxCommand+1)),
	} {
		if _, err := decodeCommands(bad); err == nil {
			t.Errorf("accepted a malformed request of %d bytes", len(bad))
		}
	}
	for n := range len(reply) + 2 {
		if err := decodeOutcomes([]byte(reply + "\x00")[:n], batch); (err == nil) != (n == len(reply)) {
			t.Errorf("%d bytes of a reply of %d: %v", n, len(reply), err)
		}
	}
}
