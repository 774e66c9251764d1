package webdataset

import (
	"archive/tar"
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/shardset"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func writeFiles(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	for name, data := range files {
		must(t, os.MkdirAll(filepath.Dir(dir+"/"+name), 0o777))
		must(t, os.WriteFile(dir+"/"+name, []byte(data), 0o666))
	}
}

func readFiles(t *testing.T, dir string) map[string]string {
	t.Helper()
	entries, err := os.ReadDir(dir)
	must(t, err)
	files := map[string]string{}
	for _, e := range entries {
		data, err := os.ReadFile(dir + "/" + e.Name())
		must(t, err)
		files[e.Name()] = string(data)
	}
	delete(files, shardset.StateName)
	return files
}

// samples returns 40 samples of at most 4 KiB each in a shard.
func samples() map[string]string {
	files := map[string]string{}
	for i := range 40 {
		files[fmt.Sprintf("c%d/%02d.jpg", i/20, i)] = strings.Repeat(fmt.Sprint(i), i*30)
		files[fmt.Sprintf("c%d/%02d.cls", i/20, i)] = fmt.Sprint(i / 20)
	}
	return files
}

func options(t *testing.T, files map[string]string) Options {
	o := Options{Source: t.TempDir(), Dest: t.TempDir(), ShardSize: 32 << 10, Jobs: 1}
	writeFiles(t, o.Source, files)
	return o
}

func pack(t *testing.T, o Options) *Result {
	t.Helper()
	r, err := Pack(t.Context(), o)
	must(t, err)
	return r
}

func wantFailure(t *testing.T, o Options, want string) {
	t.Helper()
	if _, err := Pack(t.Context(), o); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got error %v, want %q", err, want)
	}
}

func whenWriting(do func()) func(float64, string) {
	return func(_ float64, status string) {
		if strings.HasPrefix(status, "writing") {
			do()
		}
	}
}

func TestPackMergesNoSamples(t *testing.T) {
	for _, other := range []string{"cat.8.jpg", "cat.8.png", "cat.jpg", "cat.0"} {
		_, err := Pack(t.Context(), options(t, map[string]string{"cat.7.jpg": "", other: ""}))
		if err == nil || !strings.Contains(err.Error(), "would be one sample") {
			t.Errorf("beside %s: got %v", other, err)
		}
	}
	if r, err := Pack(t.Context(), options(t, map[string]string{"cat.7.jpg": "", "dog.7.jpg": ""})); err != nil || r.Samples != 2 {
		t.Errorf("got %+v, %v; want two samples", r, err)
	}
}

func TestPack(t *testing.T) {
	for _, shuffle := range []bool{false, true} {
		want := samples()
		for _, name := range []string{
			"a.cls", "a.d/x.jpg", "a.seg.png", "é \xff.txt", "c0/__x__/y.jpg",
			strings.Repeat("n", 96) + ".jpg", strings.Repeat("n", 97) + ".jpg", strings.Repeat("dir/", 127) + "a.gz",
		} {
			want[name] = name
		}
		o := options(t, want)
		o.Shuffle, o.Jobs, o.Dest, o.DottedFields = shuffle, 3, o.Source+"/out", true
		writeFiles(t, o.Source, map[string]string{"README": "", ".git/a.b": "", "c0/._00.jpg": "", "__meta__/a.b": "", "a.__key__": ""})
		must(t, syscall.Mkfifo(o.Source+"/pipe.jpg", 0o600))
		must(t, os.Symlink(".", o.Source+"/loop"))
		must(t, os.Symlink("a.cls", o.Source+"/link.cls"))
		want["link.cls"] = want["a.cls"]

		r := pack(t, o)
		got, out := map[string]string{}, readFiles(t, o.Dest)
		var keys []string
		for _, s := range r.Shards {
			var own []string
			tr := tar.NewReader(strings.NewReader(out[s.Name]))
			for h, err := tr.Next(); err != io.EOF; h, err = tr.Next() {
				must(t, err)
				data, err := io.ReadAll(tr)
				must(t, err)
				got[h.Name] = string(data)
				dir, name := filepath.Split(h.Name)
				own = append(own, dir+strings.Split(name, ".")[0])
			}
			own = slices.Compact(own)
			keys = append(keys, own...)
			if int64(len(own)) != s.Samples || int64(len(out[s.Name])) != s.Bytes {
				t.Errorf("got %d samples in %d bytes, want %+v", len(own), len(out[s.Name]), s)
			}
			if d := s.Bytes - r.Bytes/int64(len(r.Shards)); max(d, -d) > 4<<10 || s.Bytes > o.ShardSize+4<<10 {
				t.Errorf("unbalanced shards: %v", r.Shards)
			}
		}
		if !maps.Equal(got, want) {
			t.Errorf("the %d packed files differ from the %d source files", len(got), len(want))
		}
		if len(keys) != 48 || slices.IsSorted(keys) == shuffle {
			t.Errorf("shuffle=%v: got keys %q, want 48", shuffle, keys)
		}
		var skipped int64
		for _, s := range r.Skipped {
			skipped += s.Count
		}
		if skipped != 7 {
			t.Errorf("skipped %v, want 7 entries", r.Skipped)
		}
		if again := pack(t, o); again.Reused != len(r.Shards) {
			t.Errorf("reused %d shards, want %d", again.Reused, len(r.Shards))
		}
	}
}

func TestOversizedSample(t *testing.T) {
	r := pack(t, options(t, map[string]string{"a.x": strings.Repeat("x", 200<<10), "b.x": "", "c.x": "", "d.x": ""}))
	if len(r.Shards) != 2 || r.Shards[0].Samples != 1 {
		t.Errorf("got %v, want the large sample alone and the others together", r.Shards)
	}
}

func TestResumeMatchesUninterruptedRun(t *testing.T) {
	reference, o := options(t, samples()), options(t, samples())
	reference.Jobs = 4
	shards := len(pack(t, reference).Shards)

	ctx, cancel := context.WithCancel(t.Context())
	o.Progress = whenWriting(func() {
		if visible, _ := filepath.Glob(o.Dest + "/*.tar"); len(visible) > 0 {
			t.Errorf("unfinished shards are visible: %v", visible)
		}
		second := o
		second.Progress = nil
		wantFailure(t, second, "another process")
		cancel()
	})
	if _, err := Pack(ctx, o); err == nil || len(readFiles(t, o.Dest)) > 0 {
		t.Errorf("a canceled run returned %v, want an error and no files", err)
	}

	last, away := o.Source+"/c1/39.jpg", o.Source+"/away"
	o.Progress = whenWriting(func() { _ = os.Rename(last, away) })
	wantFailure(t, o, "39.jpg")
	if got := len(readFiles(t, o.Dest)); got != shards-1 {
		t.Errorf("got %d files, want the %d finished shards", got, shards-1)
	}
	must(t, os.Rename(away, last))
	writeFiles(t, o.Dest, map[string]string{"shard-000000.tar": "truncated", shardset.StateName + ".shard-000000.tar.tmp": "crash"})
	o.Progress = nil
	if r := pack(t, o); r.Reused != shards-2 {
		t.Errorf("reused %d shards, want %d", r.Reused, shards-2)
	}
	if !maps.Equal(readFiles(t, o.Dest), readFiles(t, reference.Dest)) {
		t.Error("the resumed run's output differs")
	}
}

func TestRefusals(t *testing.T) {
	wantFailure(t, options(t, map[string]string{"a.JPG": "", "a.cls": "", "a.jpg": ""}), "ignores the case")
	wantFailure(t, options(t, map[string]string{"a": ""}), "no files to pack")

	o, theirs := options(t, samples()), map[string]string{"index.json": "theirs"}
	writeFiles(t, o.Dest, theirs)
	wantFailure(t, o, "is not empty")
	if !maps.Equal(readFiles(t, o.Dest), theirs) {
		t.Error("a foreign directory was modified")
	}

	o.Dest = t.TempDir()
	pack(t, o)
	shuffled := o
	shuffled.Shuffle = true
	wantFailure(t, shuffled, "other options")

	o.Dest = t.TempDir()
	o.Progress = whenWriting(func() { _ = os.Chtimes(o.Source+"/c1/39.jpg", time.Time{}, time.Unix(1, 0)) })
	wantFailure(t, o, "changed during packing")
	wantFailure(t, o, "source has changed")
}
