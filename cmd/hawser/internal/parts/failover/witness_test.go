package failover

import (
	"encoding/binary"
	"testing"
	"testing/synctest"

	"github.com/hawserfs/hawser/nfsd/state"
)

// TestClosesShareMessage holds one message to the witness while three more closes arrive. Each close must
// wait for the message that carries it, and get that message's result.
func TestClosesShareMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var batcher closeBatcher
		counts, verdicts, results := make(chan int), make(chan bool), make(chan bool, 4)
		send := func(closes []byte) bool {
			counts <- len(closes) / binary.Size(state.LateClose{})
			return <-verdicts
		}
		arrive := func(closes int) {
			for range closes {
				go func() { results <- batcher.store(state.LateClose{}, send) }()
			}
			synctest.Wait()
		}
		arrive(1)
		arrive(3)
		for _, message := range []struct {
			closes int
			stored bool
		}{{1, true}, {3, false}} {
			if got := <-counts; got != message.closes {
				t.Fatalf("a message has %d closes, want %d", got, message.closes)
			}
			synctest.Wait()
			if len(results) > 0 {
				t.Fatal("a close has returned before the witness's reply")
			}
			verdicts <- message.stored
			for range message.closes {
				if got := <-results; got != message.stored {
					t.Errorf("a close reports %v, but the witness %v", got, message.stored)
				}
			}
		}
	})
}
