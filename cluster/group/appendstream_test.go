package group

import (
	"bufio"
	"bytes"
	"encoding/hex"
	"errors"
	"io"
	"net"
	"os"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

var sampleAppend = &raft.AppendEntriesRequest{
	RPCHeader: headerOf("n1"), Term: 3, PrevLogEntry: 300, PrevLogTerm: 2, LeaderCommitIndex: 299,
	Entries: []*raft.Log{
		{Index: 301, Term: 3, Type: raft.LogNoop},
		{Index: 302, Term: 3, Data: []byte("a=1"), Extensions: []byte{1, 2, 3, 4}, AppendedAt: time.Unix(1_700_000_000, 5)},
	},
}

func encodeAppend(t testing.TB, req *raft.AppendEntriesRequest) []byte {
	var b bytes.Buffer
	if err := writeAppend(bufio.NewWriter(&b), req); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func decodeAppend(b []byte) (*raft.AppendEntriesRequest, error) {
	return readAppend(bufio.NewReader(bytes.NewReader(b)), "n1")
}

func TestGoldenAppendStream(t *testing.T) {
	want, err := os.ReadFile("../../testdata/golden/v6/append-stream.txt")
	noError(t, err)
	request, reply := encodeAppend(t, sampleAppend), new(bytes.Buffer)
	noError(t, writeReplies(bufio.NewWriter(reply), &raft.AppendEntriesResponse{Term: 3, Success: true}, 1))
	got := hex.EncodeToString(append([]byte{appendStreamMark}, request...)) + "\n" + hex.EncodeToString(reply.Bytes())
	if got != strings.TrimSpace(string(want)) {
		t.Errorf("the encoding has changed to\n%s", got)
	}
	if req, err := decodeAppend(request); err != nil || !reflect.DeepEqual(req, sampleAppend) {
		t.Errorf("decoded %+v, %v", req, err)
	}
	for n := range request {
		if _, err := decodeAppend(request[:n]); err == nil {
			t.Errorf("accepted the first %d of %d bytes", n, len(request))
		}
	}
}

func FuzzAppendStream(f *testing.F) {
	f.Add(encodeAppend(f, sampleAppend))
	f.Add([]byte("\x01\x01\x01\x01\xff\xff\xff\xff\xff\xff\x01"))                 // too many entries
	f.Add([]byte("\x01\x01\x01\x01\x01\x01\x00\x00\xff\xff\xff\xff\xff\xff\x01")) // too long a command
	f.Fuzz(func(t *testing.T, in []byte) {
		req, err := decodeAppend(in)
		if err != nil {
			return
		}
		if again, err := decodeAppend(encodeAppend(t, req)); err != nil || !reflect.DeepEqual(again, req) {
			t.Fatalf("%+v became %+v, %v", req, again, err)
		}
	})
}

func TestPipelineUsesAppendStream(t *testing.T) {
	c, l := patient(t)
	var p *pipeline
	soon(t, "no pipeline", func() bool { p = l.group.trans.pipeline("n1"); return p != nil })
	if _, stream := p.inner.(*appendStream); !stream {
		t.Errorf("the pipeline uses %T", p.inner)
	}
	c.propose(c.nodes[0], "b=1")
	c.settle()
}

func TestAppendStreamFailures(t *testing.T) {
	// open returns a stream to a follower that reads requests and never replies.
	open := func(t *testing.T) (*appendStream, net.Conn) {
		leader, follower := net.Pipe()
		t.Cleanup(func() { _ = follower.Close() })
		go func() { _, _ = io.Copy(io.Discard, follower) }()
		return newAppendStream(leader), follower
	}
	t.Run("no replies", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s, _ := open(t)
			for range wideWindow {
				noError(t, s.send(sampleAppend))
			}
			if err := s.send(sampleAppend); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Fatalf("a request beyond the window returned %v", err)
			}
			if f := s.receive(nil); f.Error() == nil || f.Response().Success {
				t.Fatal("an unanswered request counts as accepted")
			}
		})
	})
	t.Run("no replies to an idle leader", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s, _ := open(t)
			begun := time.Now()
			for s.send(sampleAppend) == nil {
				time.Sleep(time.Second)
			}
			if took, want := time.Since(begun), narrowWindow*time.Second+transportTimeout; took != want {
				t.Fatalf("the stream ended after %v, want %v", took, want)
			}
		})
	})
	// Each reply restarts the timeout and releases the sender, although the window is always full.
	t.Run("slow replies", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s, follower := open(t)
			for range wideWindow {
				noError(t, s.send(sampleAppend))
			}
			const pause = transportTimeout - time.Second
			for range 3 {
				begun := time.Now()
				time.AfterFunc(pause, func() { _, _ = follower.Write([]byte{3, 1}) })
				go s.receive(nil)
				noError(t, s.send(sampleAppend))
				if took := time.Since(begun); took != pause {
					t.Fatalf("the sender waited for %v, want %v", took, pause)
				}
				synctest.Wait()
			}
		})
	})
	// After a refusal, the pipeline closes the stream and no longer receives from it.
	t.Run("closed with a full window", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s, _ := open(t)
			for range wideWindow {
				noError(t, s.send(sampleAppend))
			}
			time.AfterFunc(time.Millisecond, func() { _ = s.Close() })
			if err := s.send(sampleAppend); !errors.Is(err, net.ErrClosed) {
				t.Fatalf("closing did not release the sender: %v", err)
			}
		})
	})
	t.Run("a reply without a request", func(t *testing.T) {
		s, follower := open(t)
		go func() { _, _ = follower.Write([]byte{3, 1}) }()
		if f := s.receive(nil); f != nil {
			t.Fatalf("received %+v", f)
		}
		if s.send(sampleAppend) == nil {
			t.Fatal("the stream is still in use")
		}
	})
}
