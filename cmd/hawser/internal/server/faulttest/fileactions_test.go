package faulttest

import (
	"errors"
	"path"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// This file has the actions of NFS clients. Their paths are relative to the main volume.

func (w *world) handle(nfs *client.Client, absolute string) client.FH {
	w.t.Helper()
	fh, err := nfs.Walk(w.ctx(), absolute)
	if err != nil {
		w.fail("looking up %s: %v", absolute, err)
	}
	return fh
}

func (w *world) parent(nfs *client.Client, name string) client.FH {
	w.t.Helper()
	return w.handle(nfs, inMain(path.Dir(name)))
}

func (w *world) mkdir(name string) {
	nfs := w.nfs()
	_, err := nfs.Mkdir(w.ctx(), w.parent(nfs, name), path.Base(name), 0o755)
	w.must(err)
}

func (w *world) remove(name string) error {
	nfs := w.nfs()
	_, err := nfs.Remove(w.ctx(), w.parent(nfs, name), path.Base(name))
	return err
}

func (w *world) rename(from, to string) error {
	nfs := w.nfs()
	_, _, err := nfs.Rename(w.ctx(), w.parent(nfs, from), path.Base(from), w.parent(nfs, to), path.Base(to))
	return err
}

// modify opens or creates a file for the duration of change.
func (w *world) modify(nfs *client.Client, name string, change func(*client.File) error) error {
	f, err := nfs.CreateFile(w.ctx(), w.parent(nfs, name), path.Base(name), 0o644)
	if err != nil {
		return err
	}
	return errors.Join(change(f), f.Close(w.ctx()))
}

// write sends unstable WRITEs and no COMMIT. The model expects their data all the same.
func (w *world) write(name string, off int, data []byte) error {
	nfs := w.nfs()
	return w.modify(nfs, name, func(f *client.File) error {
		for part := range slices.Chunk(data, worldIO) {
			verifier, err := calls4{nfs}.write(w.ctx(), target{f.FH(), f.Stateid()}, uint64(off), part, proto.Unstable)
			if err != nil {
				return err
			}
			w.checkVerifier(volumeOf(name), verifier)
			off += len(part)
		}
		return nil
	})
}

// succeeded checks that a change has failed if and only if a seal forbids it.
func (w *world) succeeded(err error, sealed bool) bool {
	w.t.Helper()
	if !sealed {
		w.must(err)
	} else if !errors.Is(err, proto.ErrRofs) {
		w.fail("a change in a sealed tree has the result %v", err)
	}
	return !sealed
}

func (w *world) entryOf(name string) *entry { return w.live[path.Dir(name)] }

func (w *world) addFile(name string, f *file) { w.entryOf(name).files[path.Base(name)] = f }

func (w *world) createFile(name string) {
	data := w.someData()
	w.note("create %s with %d bytes", name, len(data))
	w.must(w.write(name, 0, data))
	w.addFile(name, &file{data: data})
}

func createEntry(w *world) bool {
	w.createEntryIn(w.someArea())
	return true
}

func (w *world) createEntryIn(area string) {
	name := w.newEntryName(area)
	w.mkdir(name)
	w.live[name] = &entry{files: map[string]*file{}}
	for range 2 {
		w.createFile(path.Join(name, w.newName("f")))
	}
}

func writeFile(w *world) bool {
	name, f := w.someFile()
	if f == nil {
		return false
	}
	off, data := w.rng.IntN(2)*w.rng.IntN(len(f.data)+8<<10), w.someData()
	w.note("write %d bytes at %d of %s", len(data), off, name)
	if w.succeeded(w.write(name, off, data), w.live.holds(f, isSealed)) {
		f.data = overwritten(f.data, off, data)
	}
	return true
}

func truncateFile(w *world) bool {
	name, f := w.someFile()
	if f == nil {
		return false
	}
	size := 1 + w.rng.IntN(len(f.data)+8<<10)
	w.note("truncate %s to %d bytes", name, size)
	err := w.modify(w.nfs(), name, func(f *client.File) error { return f.Truncate(w.ctx(), uint64(size)) })
	if w.succeeded(err, w.live.holds(f, isSealed)) {
		f.data = resized(f.data, size)
	}
	return true
}

// writeStream writes to a new file with several unstable WRITEs at once, until its node has joined some. The client sends neither
// COMMIT nor CLOSE. A client of another node must see the data at once, and then replaces some bytes, which must never return.
func writeStream(w *world) bool {
	const block, maxBursts = 4 << 10, 10
	dir := w.newEntryName([]string{"two", "three"}[w.rng.IntN(2)]) // the relaxed area, or a strict one
	w.mkdir(dir)
	w.live[dir] = &entry{files: map[string]*file{}}
	name, f := path.Join(dir, w.newName("f")), &file{data: resized(w.someData(), 16*block)}
	w.must(w.write(name, 0, f.data))
	w.addFile(name, f)

	nodes := shuffled(w.rng, slices.DeleteFunc(w.running(), func(m *machine) bool { return m.pool() != w.pool }))
	first, second := w.nfsOf(nodes[0]), w.nfsOf(nodes[len(nodes)-1])
	fh, off := w.handle(first, inMain(name)), 8*block
	a, err := first.Getattr(w.ctx(), fh, proto.AttrFileid)
	w.must(err)
	earlier := w.audit.joinedCommits(a.Fileid) // a recovery or restore can reuse the number
	for burst := 1; ; burst++ {
		data := resized(w.someData(), burstBlocks*block*(1+w.rng.IntN(8)))
		w.note("a client of %s streams %d bytes at %d of %s", nodes[0], len(data), off, name)
		w.writeBurst(first, fh, off, data)
		f.data = overwritten(f.data, off, data)
		w.checkEntry(second, inMain(dir), w.live[dir], map[*file]uint64{})
		if w.audit.joinedCommits(a.Fileid) > earlier {
			break
		}
		if burst == maxBursts {
			w.fail("%s has joined no WRITEs of %d bursts", nodes[0], burst)
		}
	}
	w.must(w.modify(second, name, func(open *client.File) error { return w.replaceRange(open, f, off, (1+w.rng.IntN(6))*block) }))
	w.checkEntry(first, inMain(dir), w.live[dir], map[*file]uint64{})
	return true
}

// writeBurst writes data in burstBlocks unstable WRITEs at once.
func (w *world) writeBurst(nfs *client.Client, fh client.FH, off int, data []byte) {
	ctx, size := w.ctx(), len(data)/burstBlocks
	var verifiers [burstBlocks]uint64
	w.must(inParallel(burstBlocks, func(i int) (err error) {
		verifiers[i], err = calls4{nfs}.write(ctx, target{fh: fh}, uint64(off+i*size), data[i*size:][:size], proto.Unstable)
		return err
	}))
	for _, verifier := range verifiers {
		w.checkVerifier("main", verifier)
	}
}

// volumeOf returns the volume that has a path of the model.
func volumeOf(name string) string {
	if slices.Contains(strings.Split(name, "/"), junctionName) {
		return guestVolume
	}
	return "main"
}

// checkVerifier checks that only a recovery changes the write verifier of a volume.
func (w *world) checkVerifier(volume string, verifier uint64) {
	if last, known := w.verifiers[volume]; known && verifier != last {
		w.fail("the write verifier of %s has changed from %#x to %#x", volume, last, verifier)
	}
	if w.verifiers == nil {
		w.verifiers = map[string]uint64{}
	}
	w.verifiers[volume] = verifier
}

// replaceRange replaces n bytes at off of a file in a random way. n must not exceed off.
func (w *world) replaceRange(open *client.File, f *file, off, n int) error {
	switch w.rng.IntN(4) {
	case 0:
		w.note("overwrite them")
		data := resized(w.someData(), n)
		f.data = overwritten(f.data, off, data)
		return open.WriteAll(w.ctx(), uint64(off), data)
	case 1:
		w.note("cut them off")
		f.data = resized(f.data, off)
		return open.Truncate(w.ctx(), uint64(off))
	case 2:
		w.note("punch a hole there")
		f.data = overwritten(f.data, off, make([]byte, n))
		return open.Deallocate(w.ctx(), uint64(off), uint64(n))
	default:
		w.note("clone over them")
		f.data = overwritten(f.data, off, f.data[:n])
		return open.Clone(w.ctx(), uint64(off), open, 0, uint64(n))
	}
}

// someNewPath returns an unused name in some entry, or "".
func (w *world) someNewPath() string {
	if dir, e := w.someEntry(anyEntry); e != nil {
		return path.Join(dir, w.newName("f"))
	}
	return ""
}

// crossesQuota reports whether err is the refusal to move or link a file out of a quota's
// tree. A file that is older than the quota may be charged to any area that it was in.
func (w *world) crossesQuota(err error) bool {
	return errors.Is(err, proto.ErrXdev) && len(w.quotas) > 0
}

func renameFile(w *world) bool {
	from, f := w.someFile()
	to := w.someNewPath()
	if f == nil {
		return false
	}
	w.note("rename %s to %s", from, to)
	if err := w.rename(from, to); !w.crossesQuota(err) && w.succeeded(err, w.live.holds(f, isSealed) || w.entryOf(to).sealed) {
		delete(w.entryOf(from).files, path.Base(from))
		w.addFile(to, f)
		f.copies = 0 // a conversion may or may not have reached it
	}
	return true
}

func linkFile(w *world) bool {
	from, f := w.someFile()
	to := w.someNewPath()
	if f == nil {
		return false
	}
	w.note("link %s to %s", from, to)
	nfs := w.nfs()
	_, err := nfs.Link(w.ctx(), w.handle(nfs, inMain(from)), w.parent(nfs, to), path.Base(to))
	if !w.crossesQuota(err) && w.succeeded(err, w.live.holds(f, isSealed) || w.entryOf(to).sealed) {
		w.addFile(to, f)
		f.copies = 0
	}
	return true
}

func removeFile(w *world) bool {
	name, f := w.someFile()
	if f == nil {
		return false
	}
	w.note("remove %s", name)
	if w.succeeded(w.remove(name), w.live.holds(f, isSealed)) {
		delete(w.entryOf(name).files, path.Base(name))
		f.copies = 0
	}
	return true
}

func removeEntry(w *world) bool {
	name, e := w.someEntry(func(e *entry) bool { return !w.live.touches(e, isSealed) })
	if e == nil || name == w.junction || len(w.live) < 5 {
		return false
	}
	w.removeTree(name)
	return true
}

func (w *world) removeTree(name string) {
	w.note("remove %s", name)
	for _, base := range sortedKeys(w.live[name].files) {
		w.must(w.remove(path.Join(name, base)))
	}
	if err := w.remove(path.Join(name, junctionName)); !errors.Is(err, proto.ErrNoent) {
		w.must(err)
	}
	w.must(w.remove(name))
	w.forget(name)
}

// forget removes an entry from the model.
func (w *world) forget(name string) {
	w.live[name].expectCopies(0)
	delete(w.live, name)
}

func readEntry(w *world) bool {
	name, e := w.someEntry(anyEntry)
	if e != nil {
		w.note("read %s", name)
		w.checkEntry(w.nfs(), inMain(name), e, map[*file]uint64{})
	}
	return e != nil
}

// copyRange copies like cp: it clones, and writes the bytes if they are imported.
func (w *world) copyRange(source string, f *file, off, n int, to string, at int) error {
	nfs := w.nfs()
	src, _, err := nfs.OpenFH(w.ctx(), w.handle(nfs, source), proto.ShareAccessRead)
	w.must(err)
	defer func() { w.must(src.Close(w.ctx())) }()
	return w.modify(nfs, to, func(dst *client.File) error {
		err := dst.Clone(w.ctx(), uint64(at), src, uint64(off), uint64(n))
		if f.imported && errors.Is(err, proto.ErrXdev) {
			return dst.WriteAll(w.ctx(), uint64(at), f.data[off:off+n])
		}
		return err
	})
}

// someVersion returns a live file, or the one that had its path in a snapshot.
func (w *world) someVersion(name string, f *file) (string, *file) {
	if snapshot, ok := oneOf(w.rng, sortedKeys(w.snapshots)); ok && w.rng.IntN(2) == 0 {
		if old := w.snapshots[snapshot][path.Dir(name)]; old != nil && isSteady(old) && old.files[path.Base(name)] != nil {
			return path.Join(".snapshot", snapshot, name), old.files[path.Base(name)]
		}
	}
	return name, f
}

// cloneFile clones a live file, or one in a snapshot, to a new name.
func cloneFile(w *world) bool {
	from, f := w.someFile()
	to := w.someNewPath()
	if f == nil {
		return false
	}
	from, f = w.someVersion(from, f)
	w.note("clone %s to %s", from, to)
	if w.succeeded(w.copyRange(inMain(from), f, 0, len(f.data), to, 0), w.entryOf(to).sealed) {
		w.addFile(to, &file{data: f.data})
	}
	return true
}

// cloneRange clones some blocks into a file, from another file or from its own past.
func cloneRange(w *world) bool {
	const block = 4 << 10
	from, src := w.someFile()
	to, dst := w.someFile()
	if past, old := w.someVersion(to, dst); old != dst {
		from, src = past, old
	}
	if src == nil || dst == nil || src == dst || len(src.data) < block {
		return false
	}
	first := w.rng.IntN(len(src.data) / block)
	off, n, at := first*block, (1+w.rng.IntN(len(src.data)/block-first))*block, w.rng.IntN(len(dst.data)/block+1)*block
	w.note("clone %d bytes at %d of %s to %d of %s", n, off, from, at, to)
	if w.succeeded(w.copyRange(inMain(from), src, off, n, to, at), w.live.holds(dst, isSealed)) {
		dst.data = overwritten(dst.data, at, src.data[off:off+n])
	}
	return true
}
