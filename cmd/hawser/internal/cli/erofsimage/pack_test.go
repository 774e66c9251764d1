package erofsimage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/erofs/go-erofs"

	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/shardset"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got error %v, want %q", err, want)
	}
}

// wantNoMount checks that Mount refuses dir. Its target is invalid, so that it cannot mount anything.
func wantNoMount(t *testing.T, dir, want string) {
	t.Helper()
	_, err := Mount(t.Context(), dir, os.DevNull+"/target")
	wantError(t, err, want)
}

func writeFile(t *testing.T, path, data string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o777))
	must(t, os.WriteFile(path, []byte(data), 0o666))
}

// options returns a source that needs several images. The last one has the directory z.
func options(t *testing.T) Options {
	o := Options{Source: t.TempDir(), Dest: t.TempDir(), ImageSize: 32 << 10, Jobs: 1}
	for i := range 20 {
		writeFile(t, fmt.Sprintf("%s/a/%d/%d", o.Source, i%2, i), strings.Repeat(fmt.Sprint(i), i*200))
	}
	for name, data := range map[string]string{"a.jpg": "jpg", ".hidden": "h", "z/empty": "", "z/small": "small", "z/large": strings.Repeat("x", 5000)} {
		writeFile(t, o.Source+"/"+name, data)
	}
	must(t, os.Symlink("../a.jpg", o.Source+"/z/link"))
	must(t, os.Mkdir(o.Source+"/z/void", 0o777))
	must(t, os.Chmod(o.Source+"/a", 0o750|fs.ModeSetgid))
	awaitNextTimestamp(t)
	return o
}

// awaitNextTimestamp returns when a change gets a later ctime than all changes so far.
func awaitNextTimestamp(t *testing.T) {
	dir := t.TempDir()
	touch := func() syscall.Timespec {
		must(t, os.Chmod(dir, 0o700))
		info, err := os.Stat(dir)
		must(t, err)
		return attributesOf(info).Ctime
	}
	first := touch()
	testtier.Eventually(t, "the next timestamp", func() bool { return touch() != first })
}

func pack(t *testing.T, o Options) *Result {
	t.Helper()
	r, err := Pack(t.Context(), o)
	must(t, err)
	return r
}

// describe adds the attributes and contents of a tree's entries to all. An entry that is there
// already must be a directory with the same attributes.
func describe(t *testing.T, tree fs.FS, all map[string]string) map[string]string {
	t.Helper()
	must(t, fs.WalkDir(tree, ".", func(path string, d fs.DirEntry, err error) error {
		must(t, err)
		info, err := d.Info()
		must(t, err)
		var content string
		switch info.Mode().Type() {
		case fs.ModeSymlink:
			content, err = fs.ReadLink(tree, path)
		case 0:
			var data []byte
			data, err = fs.ReadFile(tree, path)
			content = string(data)
		}
		mode := info.Mode()
		if stat, ok := info.Sys().(*erofs.Stat); ok {
			mode = stat.Mode // the library's Mode method omits the setgid bit
		}
		text := fmt.Sprint(mode, info.ModTime().UnixNano(), content)
		if old, ok := all[path]; ok && (old != text || !d.IsDir()) {
			t.Errorf("%s is in two images, as %.60q and %.60q", path, old, text)
		}
		all[path] = text
		return err
	}))
	return all
}

func describeImages(t *testing.T, dir string) map[string]string {
	t.Helper()
	index, err := ReadIndex(dir)
	must(t, err)
	all := map[string]string{}
	for _, image := range index.Images {
		f, err := os.Open(dir + "/" + image.Name)
		must(t, err)
		defer f.Close()
		tree, err := erofs.Open(f)
		must(t, err)
		describe(t, tree, all)
	}
	return all
}

// output returns the contents of the files in dir, besides the state file.
func output(t *testing.T, dir string) map[string]string {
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

// when returns a progress function that calls do for each status with the prefix.
func when(prefix string, do func()) func(float64, string) {
	return func(_ float64, status string) {
		if strings.HasPrefix(status, prefix) {
			do()
		}
	}
}

// TestPack checks that the images together have the source's entries, and that Pack reports what
// they do not reproduce. TestImageMount in tools/systest checks more names, with a kernel.
func TestPack(t *testing.T) {
	o := options(t)
	o.Jobs, o.Dest = 3, o.Source+"/out"
	must(t, os.Mkdir(o.Dest, 0o777))
	must(t, syscall.Mkfifo(o.Source+"/fifo", 0o600))
	must(t, os.Link(o.Source+"/a.jpg", o.Source+"/z/copy"))
	must(t, os.Symlink("/nowhere", o.Source+"/absolute"))
	must(t, os.Symlink("../..", o.Source+"/z/above"))
	writeFile(t, o.Source+"/sparse", "start")
	must(t, os.Truncate(o.Source+"/sparse", 2<<20))
	want := describe(t, os.DirFS(o.Source), map[string]string{})
	delete(want, "out")
	delete(want, "fifo")

	r := pack(t, o)
	got := describeImages(t, o.Dest)
	for path := range want {
		if got[path] != want[path] {
			t.Errorf("%s: got %.60q, want %.60q", path, got[path], want[path])
		}
	}
	if len(got) != len(want) || len(r.Images) < 4 || r.Files != 30 {
		t.Errorf("got %d entries and %+v, want %d entries and 30 files in several images", len(got), r.Index, len(want))
	}
	counts := map[string]int64{}
	for _, c := range append(r.Skipped, r.Notes...) {
		counts[strings.Fields(c.Reason)[0]] = c.Count
	}
	if want := map[string]int64{"device,": 1, "hard": 2, "symlink": 2, "sparse": 1}; !maps.Equal(counts, want) {
		t.Errorf("got the reports %v, want %v", counts, want)
	}
}

// TestResume checks that an interrupted pack cannot be mounted, and that repeating it keeps the
// whole images, replaces the others, and gives the output of an uninterrupted run.
func TestResume(t *testing.T) {
	o := options(t)
	reference := o
	reference.Dest, reference.Jobs = t.TempDir(), 4
	images := pack(t, reference).Images

	ctx, cancel := context.WithCancel(t.Context())
	o.Progress = when("writing", func() {
		if visible, _ := filepath.Glob(o.Dest + "/[^.]*"); len(visible) > 0 {
			t.Errorf("unfinished files are visible: %v", visible)
		}
		cancel()
	})
	_, err := Pack(ctx, o)
	if !errors.Is(err, context.Canceled) || len(output(t, o.Dest)) > 0 {
		t.Errorf("a canceled run returned %v, want cancellation and no files", err)
	}

	// A directory in its place makes the last image fail.
	o.Progress = nil
	last := o.Dest + "/" + images[len(images)-1].Name
	must(t, os.Mkdir(last, 0o777))
	_, err = Pack(t.Context(), o)
	wantError(t, err, "failed to write")
	wantNoMount(t, o.Dest, "has no index.json")

	must(t, os.Remove(last))
	must(t, os.Truncate(o.Dest+"/"+images[0].Name, images[0].Bytes-blockSize))
	writeFile(t, o.Dest+"/"+shardset.StateName+"."+images[0].Name+".tmp", "left by a crash")
	if r := pack(t, o); r.Reused != len(images)-2 {
		t.Errorf("reused %d of %d images, want all but two", r.Reused, len(images))
	}
	if !maps.Equal(output(t, o.Dest), output(t, reference.Dest)) {
		t.Error("the resumed run's output differs")
	}
}

// TestChangingSource changes the source after the scan. The pack must fail without an index, and a
// second run must not add to the images of the first.
func TestChangingSource(t *testing.T) {
	write := func(data string) func(string) error {
		return func(path string) error { return os.WriteFile(path, []byte(data), 0o666) }
	}
	for _, c := range []struct {
		name, path string
		change     func(path string) error
	}{
		{"shortened", "z/small", write("s")},
		{"extended", "z/large", write(strings.Repeat("x", 6000))},
		{"filled", "z/empty", write("data")},
		{"created", "z/void/new", write("")},
		{"removed", "z/small", os.Remove},
		{"rewritten with the same size and mtime", "z/small", func(path string) error {
			info, err := os.Stat(path)
			if err != nil {
				return err
			}
			return errors.Join(write("SMALL")(path), os.Chtimes(path, time.Time{}, info.ModTime()))
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := options(t)
			o.Progress = when("sorting", func() { must(t, c.change(o.Source+"/"+c.path)) })
			_, err := Pack(t.Context(), o)
			wantError(t, err, "changed during packing")
			_, err = ReadIndex(o.Dest)
			wantError(t, err, "has no index.json")
			o.Progress = nil
			_, err = Pack(t.Context(), o)
			wantError(t, err, "source has changed")
		})
	}
}

// TestChangeWhileReading checks that a write to the part of a file that was already read is noticed.
func TestChangeWhileReading(t *testing.T) {
	source := options(t).Source
	info, err := os.Stat(source + "/z/small")
	must(t, err)
	f := sourceFile{tree: &tree{ctx: t.Context(), source: source}, node: &node{Path: "z/small", Attrs: attributesOf(info)}}
	defer f.Close()
	_, err = f.Read(make([]byte, 2))
	must(t, err)
	writeFile(t, source+"/z/small", "SMALL")
	_, err = io.ReadAll(io.LimitReader(&f, 3))
	wantError(t, err, "changed during packing")
}

// TestDamagedPack checks that Mount refuses a pack that was copied incompletely.
func TestDamagedPack(t *testing.T) {
	o := options(t)
	images := pack(t, o).Images
	whole, second := output(t, o.Dest), images[1].Name
	for _, c := range []struct{ file, content, want string }{
		{second, whole[second][:len(whole[second])-blockSize], "not a whole EROFS image"},
		{second, strings.Repeat("\x00", len(whole[second])), "not a whole EROFS image"},
		{second, "", "not a whole EROFS image"},
		{"index.json", strings.Replace(whole["index.json"], second, "../other", 1), "is corrupt"},
		{"index.json", strings.Replace(whole["index.json"], second+`","bytes":`, second+`","bytes":1`, 1), "bytes instead of"},
		{"index.json", whole["index.json"][:50], "failed to read"},
		{"index.json", `{"format": "erofs"}`, "lists 0 images"},
	} {
		writeFile(t, o.Dest+"/"+c.file, c.content)
		wantNoMount(t, o.Dest, c.want)
		writeFile(t, o.Dest+"/"+c.file, whole[c.file])
	}
	must(t, os.Remove(o.Dest+"/"+second))
	wantNoMount(t, o.Dest, second+": no such file")
}

// planFiles plans a directory of equal files that do not exist.
func planFiles(t *testing.T, count int, size, imageSize int64) (*plan, error) {
	spool, err := shardset.NewSpool[entry]()
	must(t, err)
	t.Cleanup(spool.Close)
	sorter := shardset.NewSorter(spool, compareEntries)
	must(t, sorter.Add(entry{Path: rootPath, Attrs: attributes{Mode: fs.ModeDir}}, 0))
	for i := range count {
		must(t, sorter.Add(entry{Path: fmt.Sprintf("%0200d", i), Attrs: attributes{Size: size}}, 200))
	}
	return makePlan(t.Context(), sorter, spool, imageSize)
}

// TestPlanBounds checks the limits of an image, and that ten million files fit into a pack even if
// they have long paths and the size that needs the most memory.
func TestPlanBounds(t *testing.T) {
	p, err := planFiles(t, 30_000, blockSize-1, DefaultImageSize)
	must(t, err)
	if first := p.parts[0]; len(p.parts) != 2 || first.memory > imageMemory || first.files*maxImages < 10_000_000 {
		t.Errorf("got %d parts, and %d files in %d bytes of memory in the first", len(p.parts), first.files, first.memory)
	}
	_, err = planFiles(t, maxImages, blockSize, blockSize)
	must(t, err)
	_, err = planFiles(t, maxImages+1, blockSize, blockSize)
	wantError(t, err, "increase --shard-size")
	_, err = planFiles(t, 1, 16<<40, DefaultImageSize)
	wantError(t, err, "limit of an image")
	p, err = planFiles(t, 2, 8<<40, 100<<40)
	must(t, err)
	if len(p.parts) != 2 {
		t.Errorf("16 TiB are in %d images, want 2", len(p.parts))
	}
}
