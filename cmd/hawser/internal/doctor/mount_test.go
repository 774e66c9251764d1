package doctor

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/mounts"
)

func TestMountOptions(t *testing.T) {
	const base = "vers=4.2,rsize=1048576,wsize=1047532,local_lock=none,"
	const tuned = "rw,nconnect=8,lookupcache=pos"
	for options, want := range map[string][]string{
		// The three mounts of docs/training.md, as the kernel shows them.
		tuned:                               nil,
		"ro,nconnect=8,nocto,acregmin=3600": nil,
		"ro,vers=3,nolock,local_lock=all,nconnect=8,nocto,acregmin=3600": nil,

		"rw":                        {"note nconnect=8", "note lookupcache=positive"},
		"ro,nconnect=8":             {"note nocto,actimeo=3600"},
		tuned + ",soft":             {"error hard"},
		tuned + ",softerr":          {"error hard"},
		tuned + ",softreval":        nil,
		tuned + ",nocto":            {"warning remove nocto"},
		tuned + ",local_lock=flock": {"warning local_lock"},
		tuned + ",sync":             {"warning remove sync"},
		tuned + ",acregmax=0":       {"warning actimeo=0"},
		tuned + ",rsize=32768":      {"warning remove rsize"},
		tuned + ",wsize=32768":      {"warning remove wsize"},
		tuned + ",vers=4.0":         {"note vers=4.1 or 4.2"},
	} {
		t.Run(options, func(t *testing.T) {
			m := mounts.Parse("2 1 0:50 / /mnt rw shared:1 - nfs4 s:/main " + base + options)["/mnt"]
			expect(t, slices.Concat(reviewSafety(m), reviewSpeed(m, true)), want...)
		})
	}
}

func TestOldKernelGetsNoAdviceOfNconnect(t *testing.T) {
	m := mounts.Parse("2 1 0:50 / /mnt rw - nfs4 s:/main rw,vers=4.1")["/mnt"]
	expect(t, reviewSpeed(m, false), "note lookupcache=positive")
}

func TestReadAhead(t *testing.T) {
	file := filepath.Join(t.TempDir(), "kb")
	for text, want := range map[string][]string{
		"128\n":   {"note udev rule"},
		"1024\n":  {"note echo 4096 > " + file},
		"4096\n":  nil,
		"16384\n": {"note MADV_RANDOM"},
	} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		expect(t, checkReadAhead(file), want...)
	}
}
