package group

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestBatcher(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		started, finish := make(chan int, 100), make(chan struct{})
		defer close(finish)
		b := batcher{run: func(_ context.Context, proposals []proposal) {
			started <- len(proposals)
			<-finish
			for i := range proposals {
				proposals[i].result = proposals[i].data
			}
		}}
		submit := func(n, size int) {
			for i := range n {
				go func() {
					data := append(make([]byte, size), byte(i))
					if got := b.do(context.Background(), nil, proposal{data: data}); len(got) != 1 || !slices.Equal(got[0].result, data) {
						t.Errorf("caller %d got another outcome than its own", i)
					}
				}()
			}
		}
		expect := func(when string, want ...int) {
			t.Helper()
			var got []int
			for synctest.Wait(); len(started) > 0; {
				got = append(got, <-started)
			}
			if !slices.Equal(got, want) {
				t.Fatalf("%s: started batches of %v, want %v", when, got, want)
			}
		}
		submit(1, 0)
		expect("idle", 1)
		submit(5, 0)
		expect("behind a batch in flight")
		finish <- struct{}{}
		expect("after that batch", 5)
		submit(maxBatchCommands+3, 0)
		expect("at the command limit", maxBatchCommands)
		time.Sleep(maxBatchDelay)
		expect("behind a slow batch", 3)
		submit(2, maxBatchBytes/2)
		expect("at the byte limit", 2)
	})
}

func TestBatchIsCanceledWithItsLastCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		running := make(chan context.Context)
		b := batcher{run: func(ctx context.Context, _ []proposal) {
			running <- ctx
			<-ctx.Done()
		}}
		submit := func() (leave func()) {
			ctx, cancel := context.WithCancel(t.Context())
			go b.do(ctx, nil, proposal{})
			synctest.Wait()
			return func() { cancel(); synctest.Wait() }
		}
		submit()
		<-running
		submit()() // must not cancel the batch of the next callers
		first, second := submit(), submit()
		<-running
		ctx := <-running
		if first(); ctx.Err() != nil {
			t.Fatal("canceled while a caller waits")
		}
		if second(); ctx.Err() == nil {
			t.Fatal("not canceled without callers")
		}
	})
}
