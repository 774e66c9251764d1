package slow

import (
	"net"
	"testing"
	"testing/synctest"
	"time"
)

const ms = time.Millisecond

// TestDisk gives a disk the same work in each of ten seconds, and checks its sample.
func TestDisk(t *testing.T) {
	type work struct {
		count int
		took  time.Duration
		bytes int64
	}
	for name, c := range map[string]struct {
		reads, writes work
		want          Sample
	}{
		"slow writes":                {work{}, work{3, 900 * ms, 1 << 20}, Sample{Time: 900 * ms}},
		"slow reads":                 {work{3, 400 * ms, 4096}, work{100, ms, 4096}, Sample{Time: 400 * ms}},
		"many share a slow sync":     {work{}, work{200, 600 * ms, 20 << 10}, Sample{Time: 600 * ms}},
		"cached reads are no work":   {work{5000, 0, 1 << 20}, work{1, 300 * ms, 0}, Sample{Time: 300 * ms}},
		"a hard disk seeks":          {work{80, 400 * ms, 4096}, work{1, 500 * ms, 0}, Sample{Time: 500 * ms, Busy: true}},
		"a hard disk writes in bulk": {work{}, work{20, 800 * ms, 4 << 20}, Sample{Time: 800 * ms, Busy: true}},
	} {
		var d Disk
		for range 10 {
			for range c.reads.count {
				d.Read(c.reads.took, c.reads.bytes)
			}
			for range c.writes.count {
				d.Wrote(c.writes.took, c.writes.bytes)
			}
			d.Roll()
		}
		if got := d.Sample(); got.Time != c.want.Time || got.Busy != c.want.Busy {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
		d.Roll()
		if got := d.Sample().Time; got != c.want.Time {
			t.Errorf("%s: a second without work changes the time to %v", name, got)
		}
	}
}

// TestServiceTime completes reads at given times, and checks that each moment of work counts once.
func TestServiceTime(t *testing.T) {
	type read struct {
		began, ended time.Duration // in ms
		bytes        int64
	}
	for name, c := range map[string]struct {
		reads []read
		want  time.Duration
	}{
		"a queue":              {[]read{{0, 30, 0}, {0, 60, 0}, {0, 90, 0}}, 30 * ms},
		"two bursts":           {[]read{{0, 30, 0}, {0, 60, 0}, {500, 530, 0}, {500, 560, 0}}, 30 * ms},
		"one is overtaken":     {[]read{{60, 90, 0}, {0, 100, 0}}, 50 * ms},
		"a large read":         {[]read{{0, 100, 4 << 20}}, 20 * ms},
		"beside a cached read": {[]read{{0, 0, 0}, {0, 90, 0}, {0, 90, 0}}, 45 * ms},
		"none has waited":      {[]read{{0, 9, 0}}, 9 * ms},
	} {
		synctest.Test(t, func(t *testing.T) {
			var d Disk
			start := time.Now()
			for _, r := range c.reads {
				time.Sleep(time.Until(start.Add(r.ended * ms)))
				d.Read((r.ended-r.began)*ms, r.bytes)
			}
			d.Roll()
			if got := d.Sample().Service; got != c.want {
				t.Errorf("%s: got %v, want %v", name, got, c.want)
			}
		})
	}
}

// TestQueueExplains compares a loaded disk with two idle peers. Its queue must excuse it only if its service time is normal.
func TestQueueExplains(t *testing.T) {
	for name, c := range map[string]struct {
		kind           Kind
		service, peers time.Duration
		queue          int
		want           bool
	}{
		"equal hard disks":          {StoreHDD, 13 * ms, 13 * ms, 32, true},
		"equal disks with few IOPS": {Store, 80 * ms, 80 * ms, 64, true},
		"peers answer from a cache": {StoreHDD, 30 * ms, 0, 32, true},
		"a failing hard disk":       {StoreHDD, 100 * ms, 13 * ms, 32, false},
		"many share a slow sync":    {Store, 5 * ms, ms, 64, false},
		"no queue":                  {Store, 300 * ms, 300 * ms, 1, false},
		"a short wait":              {StoreHDD, 10 * ms, 10 * ms, 4, false},
	} {
		loaded, idle := Sample{Time: time.Duration(c.queue) * c.service, Service: c.service}, Sample{Time: c.peers, Service: c.peers}
		samples := map[Part]Sample{{c.kind, "a"}: loaded, {c.kind, "b"}: idle, {c.kind, "c"}: idle}
		var j Judge
		times, _ := j.Observe(samples, nil)
		if got := Compare([]Times{times}).QueueExplains(c.kind, loaded); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

// TestScheduler checks that neither one pause nor the process's own load looks like a starved CPU.
func TestScheduler(t *testing.T) {
	var s Scheduler
	for range wakeUps {
		s.Woke(ms, 20*ms)
	}
	s.Woke(time.Minute, 0)
	if got := s.Sample(0, time.Second); got != (Sample{Time: ms}) || s.Explains() != 210*ms {
		t.Errorf("after a pause, got %+v, which explains %v", got, s.Explains())
	}
	for range wakeUps {
		s.Woke(50*ms, 0)
	}
	if starved, busy := s.Sample(50*ms, time.Second), s.Sample(300*ms, time.Second); starved != (Sample{Time: 50 * ms}) || !busy.Busy {
		t.Errorf("got %+v with little CPU time, and %+v with much", starved, busy)
	}
}

// TestPath answers probes after a first one, and checks the doubt and the result of a test that takes 400 ms.
func TestPath(t *testing.T) {
	for name, c := range map[string]struct {
		first, later, explained time.Duration
		traffic                 int64
		doubtful                bool
		want                    Sample
	}{
		"has become slow": {first: ms, later: 100 * ms, doubtful: true, want: Sample{Time: 396 * ms}},
		"far":             {first: 100 * ms, later: 150 * ms},
		"waits for a CPU": {first: ms, later: 100 * ms, explained: 200 * ms, want: Sample{Time: 396 * ms}},
		"saturated":       {first: ms, later: 100 * ms, traffic: 40 << 20, doubtful: true, want: Sample{Time: 396 * ms, Busy: true}},
	} {
		var p Path
		p.Answered(c.first, 0)
		for range lateProbes {
			p.Answered(c.later, c.explained)
		}
		if got := p.Tested(400*ms, c.traffic); got != c.want || p.Doubtful() != c.doubtful {
			t.Errorf("%s: got %+v and the doubt %v", name, got, p.Doubtful())
		}
	}
}

// TestSystemCounters checks that the kernel's counters are understood.
func TestSystemCounters(t *testing.T) {
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	const size = 1000
	before := System{}.Traffic()
	if _, err := conn.WriteTo(make([]byte, size), conn.LocalAddr()); err != nil {
		t.Fatal(err)
	}
	if got := (System{}).Traffic() - before; got < 2*size {
		t.Errorf("got %d bytes of traffic after sending and receiving %d", got, size)
	}
	if got := (System{}).CPUTime(); got <= 0 {
		t.Errorf("the test has used %v", got)
	}
}
