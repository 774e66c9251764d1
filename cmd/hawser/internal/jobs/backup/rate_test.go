package backup

import (
	"fmt"
	"math"
	"testing"
	"testing/synctest"
	"time"
)

// TestRatesInADirectory measures, in virtual time, the jobs that read a backup.
func TestRatesInADirectory(t *testing.T) {
	const mib, files = 1 << 20, 7
	for _, c := range []struct {
		name           string
		ssds           int
		busy           bool
		explicit, want uint64 // MiB/s
	}{
		{name: "no disk is known", want: 200},
		{name: "grows with the disks", ssds: 2, want: 400},
		{name: "yields to clients", ssds: 4, busy: true, want: 100},
		{name: "explicit", ssds: 4, busy: true, explicit: 300, want: 300},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, dir := newSource(t), t.TempDir()
			s.Stores.Directories, s.location = []string{dir}, Location{Name: dir, Path: dir}
			for i := range files {
				s.file(fmt.Sprint(i), mib)
			}
			s.backUp()
			measure := func(d *site, jobType string) {
				h := d.newHost(1)
				h.ssds, h.busy = c.ssds, c.busy
				start := time.Now()
				d.finish(jobType)
				// A limit delays the operation that follows, so the last file can be free. So are the first 10 ms.
				moved := (time.Since(start) + 10*time.Millisecond).Seconds() * float64(c.want)
				if math.Abs(moved-(files-0.5)) > 0.6 {
					t.Errorf("%s: in the time of the %s, %d MiB/s move %.2f MiB", c.name, jobType, c.want, moved)
				}
			}
			o := Options{Rate: c.explicit * mib}
			measure(s.mirror(o), TypeRestore)
			d := s.second()
			must(0, d.beginExtract(o, "/", "copy"))
			measure(d, TypeExtract)
			must(s.repo().Maintain(t.Context(), s, TypeVerify, o))
			measure(s, TypeVerify)
		})
	}
}
