package logging

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/fatal"
	"github.com/hawserfs/hawser/internal/problem"
)

// An output is a standard error that can block, be slow or fail.
type output struct {
	gate  chan struct{} // if it is not nil, writes wait until it is closed
	delay time.Duration

	mu   sync.Mutex
	err  error
	text bytes.Buffer
}

func (o *output) Write(p []byte) (int, error) {
	if o.gate != nil {
		<-o.gate
	}
	time.Sleep(o.delay)
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.err != nil {
		return 0, o.err
	}
	return o.text.Write(p)
}

func (o *output) lines() []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return strings.Split(strings.TrimSpace(o.text.String()), "\n")
}

func (o *output) failWith(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.err = err
}

func textLog(out *output) *Log { return New(conf.Log{Level: "info", Format: "text"}, out) }

// TestBlockedOutput logs twice as much as the queue holds to an output that nobody reads. No call may
// wait, and health must warn. Once the output is read, each record is either written in order or counted.
func TestBlockedOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size, total = 32 << 10, 2 * maxQueued / (32 << 10)
		out := &output{gate: make(chan struct{})}
		log, began := textLog(out), time.Now()
		log.Info("record", "n", 0)
		if list := log.Problems("n1"); len(list) > 0 {
			t.Errorf("a write that has just begun is a problem: %v", list)
		}
		time.Sleep(blockedAfter)
		if !log.Problems("n1").Has(problem.LogBlocked) {
			t.Error("a blocked output is no problem")
		}
		for n := 1; n < total; n++ {
			log.Info("record", "n", n, "padding", strings.Repeat("x", size))
		}
		if waited := time.Since(began) - blockedAfter; waited > 0 {
			t.Errorf("logging waited for %v", waited)
		}

		close(out.gate)
		synctest.Wait()
		lines, dropped := out.lines(), int(log.Dropped())
		written, last := lines[:len(lines)-1], lines[len(lines)-1]
		if len(written)+dropped != total || len(written) != maxQueued/size {
			t.Errorf("of %d records, %d were written and %d were dropped", total, len(written), dropped)
		}
		for n, line := range written {
			if !strings.Contains(line+" ", fmt.Sprintf(" n=%d ", n)) {
				t.Fatalf("line %d is %.80q", n, line)
			}
		}
		if !strings.HasSuffix(last, fmt.Sprint(" lines=", dropped)) {
			t.Errorf("the log does not count the %d missing lines: %.120q", dropped, last)
		}
		if !log.Problems("n1").Has(problem.LogBlocked) {
			t.Error("a recent loss is no problem")
		}
		time.Sleep(lossShownFor)
		if list := log.Problems("n1"); len(list) > 0 {
			t.Errorf("an old loss is still a problem: %v", list)
		}
	})
}

// TestFailingOutput logs to a full disk. The lost records must be counted, and health must name the error.
func TestFailingOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := &output{err: syscall.ENOSPC}
		log := textLog(out)
		log.Info("a")
		log.Info("b")
		synctest.Wait()
		if list := log.Problems("n1"); len(list) != 1 || !strings.Contains(list[0].Text, syscall.ENOSPC.Error()) {
			t.Errorf("the problems are %v", list)
		}
		out.failWith(nil)
		log.Info("c")
		synctest.Wait()
		if lines := out.lines(); log.Dropped() != 2 || len(lines) != 2 || !strings.HasSuffix(lines[1], " lines=2") {
			t.Errorf("%d records were dropped, and the log is %q", log.Dropped(), lines)
		}
	})
}

// TestLastRecords ends a process in each way. A slow output must have received everything by then,
// and a blocked one must delay the end by no more than flushLimit.
func TestLastRecords(t *testing.T) {
	for name, end := range map[string]func(*Log){
		"fatal record": func(l *Log) { l.With("a", 1).WithGroup("b").ErrorContext(fatal.Context(), "farewell") },
		"error":        func(l *Log) { PrintError(nil, l.Finish(errors.New("farewell"))) },
		"no error": func(l *Log) {
			l.Info("farewell")
			_ = l.Finish(nil)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			slow := &output{delay: flushLimit / 10}
			log := textLog(slow)
			log.Info("first")
			end(log)
			if lines := slow.lines(); len(lines) != 2 || !strings.Contains(lines[1], "farewell") {
				t.Errorf("%s: the log is %q", name, lines)
			}

			blocked := &output{gate: make(chan struct{})}
			defer close(blocked.gate)
			began := time.Now()
			end(textLog(blocked))
			if waited := time.Since(began); waited != flushLimit {
				t.Errorf("%s: the end waited for %v", name, waited)
			}
		})
	}
}
