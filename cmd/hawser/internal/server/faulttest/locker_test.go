package faulttest

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// There is a locker on every floating address, and at least one of each version. Each holds a
// post through all faults: a lock of its own byte, and in NFSv4 a share reservation of its own file.
// It tries to take the posts of the others, and competes with them for the lock of a counter.
// Its two processes take turns, so that its own later requests meet a lock that outlives its release.
// Those of NFSv4.2 go on during a move of the volume. The others release their locks and wait for its end.
const (
	counterFile = "counter"
	counterSize = 8
	firstPost   = 100 // the byte of the first locker
)

func postFile(number uint64) string { return fmt.Sprint("post", number) }

// A locker is one life of a client that takes locks.
type locker struct {
	*life
	*lockers
	number uint64
	file   *client.File // of the counter; nil in NFSv3
	notice uint64       // the last recovery after which it has reclaimed its locks, in NFSv3
}

// A heldLock is a lock or a share reservation that a locker has been granted.
type heldLock struct {
	*lockRequest
	unlock request // releases it
}

// lockOwner returns the NFSv4 lock owner of a process.
func lockOwner(process uint32) string { return fmt.Sprint("process", process) }

// lockers is what all lockers share.
type lockers struct {
	book    lockBook
	dir, fh client.FH // fh is the counter's file
	total   uint64
	counted [versions]func()
	refused [versions]func()
}

func (w *workload) startLockers(nfs *client.Client, dir client.FH) {
	all := &lockers{dir: dir, fh: w.create(nfs, dir, counterFile, counterSize), total: uint64(max(len(w.c.floating), int(versions)))}
	all.book.history, w.lockers = &w.history, all
	for v := range versions {
		all.counted[v] = w.duties.expect("raised the counter under a lock in %s", v)
		all.refused[v] = w.duties.expect("been refused a lock in %s", v)
	}
	for number := range all.total {
		w.create(nfs, dir, postFile(number), 0)
	}
	for number := range all.total {
		m := w.newSpecialist("locker", w.c.floating[int(number)%len(w.c.floating)], nil)
		m.version, m.wake = w.version(int(number)+2), w.race.join()
		w.run(m, func(ctx context.Context) {
			m.live(ctx, func(l *life) error {
				defer all.book.giveUpAll(l)
				k := &locker{life: l, lockers: all, number: number}
				return k.work()
			})
		})
	}
}

// work takes the posts and competes for locks, until an error.
func (k *locker) work() error {
	if k.w.midMove() {
		return errors.New("a volume cannot move while it has locks")
	}
	if k.version != v3 {
		err := k.do("OPEN of the counter", func(ctx context.Context) (err error) {
			k.file, _, err = k.nfs.Open(ctx, k.dir, counterFile, &client.OpenHow{Access: proto.ShareAccessBoth})
			return err
		})
		if err != nil {
			return err
		}
	}
	posts := map[wish]*heldLock{}
	for !k.w.midMove() {
		err := k.takePosts(posts)
		if err == nil && !k.w.midMove() && (k.w.moving() || k.rng.IntN(4) == 0) {
			err = k.passPost(posts)
		}
		if err == nil {
			err = k.tryOtherPost()
		}
		if err == nil && k.rng.IntN(2) == 0 {
			err = k.tryCounter()
		}
		if err != nil {
			return err
		}
		woken := k.rest(k.ctx, 1500*time.Millisecond)
		if woken && k.rng.IntN(3) == 0 {
			k.stayIdle()
		}
	}
	for _, r := range posts {
		err := k.release(r)
		if err != nil {
			return err
		}
	}
	return nil
}

// stayIdle sends nothing until well after a failover, so that the next node must keep the locks of a
// client from which it has not heard. It ends early if the scenario waits for the clients.
func (k *locker) stayIdle() {
	end := time.Now().Add(2 * burstFor)
	for time.Now().Before(end) && !k.w.awaited.Load() && k.ctx.Err() == nil {
		wait.Sleep(k.ctx, 250*time.Millisecond)
	}
}

// postsOf returns what a locker holds, in the version of k.
func (k *locker) postsOf(number uint64) []wish {
	posts := []wish{{first: firstPost + number, last: firstPost + number, exclusive: true}}
	if k.version != v3 {
		posts = append(posts, wish{first: number, last: number, exclusive: true, share: true})
	}
	return posts
}

// takePosts asks for the posts that the locker does not have yet.
func (k *locker) takePosts(held map[wish]*heldLock) error {
	for _, post := range k.postsOf(k.number) {
		if held[post] != nil {
			continue
		}
		r, err := k.acquire(post, 0)
		if err != nil {
			return err
		}
		if r != nil {
			held[post] = r
		}
	}
	return nil
}

// passPost releases the lock of the locker's own byte, which may be older than a failover, and
// asks for it in the other process.
func (k *locker) passPost(held map[wish]*heldLock) error {
	post := k.postsOf(k.number)[0]
	old := held[post]
	if old == nil {
		return nil
	}
	err := k.release(old)
	if err != nil {
		return err
	}
	delete(held, post)
	r, err := k.acquire(post, 1-old.process)
	if r != nil {
		held[post] = r
	}
	return err
}

// tryOtherPost asks for another locker's post, and releases it again if it was free.
func (k *locker) tryOtherPost() error {
	posts := k.postsOf((k.number + 1 + k.rng.Uint64N(k.total-1)) % k.total)
	w := posts[k.rng.IntN(len(posts))]
	w.exclusive = w.share || k.rng.IntN(2) == 0
	r, err := k.acquire(w, k.rng.Uint32N(2))
	if r == nil {
		return err
	}
	return k.release(r)
}

// tryCounter asks for the counter's lock. If it is granted, it counts and releases it.
func (k *locker) tryCounter() error {
	// All ranges of the counter overlap in its last byte.
	w := wish{first: k.rng.Uint64N(counterSize), last: counterSize - 1 + k.rng.Uint64N(counterSize), exclusive: k.rng.IntN(4) > 0}
	r, err := k.acquire(w, k.rng.Uint32N(2))
	if r == nil {
		return err
	}
	err = k.count(r)
	if err != nil {
		return err
	}
	return k.release(r)
}

// count reads the counter, and raises it if the lock is exclusive. It takes long enough to meet faults.
func (k *locker) count(under *heldLock) error {
	file := target{fh: k.fh}
	if k.file != nil {
		file.state, _ = k.file.LockStateid(lockOwner(under.process))
	}
	var data []byte
	err := k.doFirmly("READ of the counter", func(ctx context.Context) (err error) {
		data, err = k.calls.read(ctx, file, 0, counterSize)
		return err
	})
	if err != nil {
		return err
	}
	value := tokenOf(data, counterSize)
	k.book.checkCounter(k.life, value)
	k.rest(k.ctx, 400*time.Millisecond)
	if !under.exclusive {
		return nil
	}
	var failed error
	k.book.writingCounter(k.life)
	err = k.doFirmly("WRITE of the counter", func(ctx context.Context) error {
		_, err := k.calls.write(ctx, file, 0, filled(value+1, counterSize), proto.FileSync)
		failed = errors.Join(failed, err)
		return err
	})
	k.book.wroteCounter(value+1, errors.Join(failed, err))
	if err == nil {
		k.counted[k.version]()
	}
	return err
}

// doFirmly is do, but an NFSv3 client repeats the request until it succeeds. It must not start
// a new life, because nothing would release its locks.
func (k *locker) doFirmly(what string, r request) error {
	if k.version != v3 {
		return k.do(what, r)
	}
	k.insist(k.ctx, what, r)
	return k.ctx.Err()
}

// acquire asks for a lock without waiting. It returns nil if the lock is not granted.
func (k *locker) acquire(w wish, process uint32) (*heldLock, error) {
	r := k.book.ask(k.life, w, process)
	lock, unlock := k.requestsFor(w, process)
	var refused bool
	err := k.doFirmly(fmt.Sprintf("the lock %+v", w), func(ctx context.Context) error {
		err := lock(ctx)
		refused = errors.Is(err, proto.ErrDenied) || errors.Is(err, proto.ErrShareDenied)
		if refused {
			return nil
		}
		return err
	})
	switch {
	case err != nil:
		return nil, err
	case refused:
		k.book.refuse(r)
		k.refused[k.version]()
		return nil, nil
	}
	k.book.grant(r)
	return &heldLock{r, unlock}, nil
}

func (k *locker) release(h *heldLock) error {
	k.book.giveUp(h.lockRequest)
	err := k.doFirmly(fmt.Sprintf("the release of %+v", h.wish), h.unlock)
	if err == nil {
		k.book.released(h.lockRequest)
	}
	return err
}

func (w wish) lockRange() client.Range {
	r := client.Range{Type: proto.ReadLt, Offset: w.first, Length: w.last - w.first + 1}
	if w.exclusive {
		r.Type = proto.WriteLt
	}
	return r
}

// requestsFor returns the requests with which a process takes and releases what it wishes.
func (k *locker) requestsFor(w wish, process uint32) (lock, unlock request) {
	switch {
	case k.version == v3:
		lock = func(ctx context.Context) error {
			if err := k.reclaimIfNotified(ctx); err != nil {
				return err
			}
			return k.callNLM(ctx, nlmLock, w, process, false)
		}
		unlock = func(ctx context.Context) error { return k.callNLM(ctx, nlmUnlock, w, process, false) }
	case w.share:
		var f *client.File
		how := client.OpenHow{Access: proto.ShareAccessWrite, Deny: proto.ShareDenyWrite}
		lock = func(ctx context.Context) (err error) {
			f, _, err = k.nfs.Open(ctx, k.dir, postFile(w.first), &how)
			return err
		}
		unlock = func(ctx context.Context) error { return f.Close(ctx) }
	default:
		lock = func(ctx context.Context) error { return k.file.Lock(ctx, lockOwner(process), w.lockRange()) }
		unlock = func(ctx context.Context) error { return k.file.Unlock(ctx, lockOwner(process), w.lockRange()) }
	}
	return lock, unlock
}

// Version 4 of the Network Lock Manager (RFC 1813 §6).
const (
	nlmProgram, nlmVersion = 100021, 4
	nlmLock, nlmUnlock     = 2, 4
	nlmGranted, nlmDenied  = 0, 1
	nlmGrace               = 4
	nlmStaleHandle         = 7
)

// reclaimIfNotified reclaims the locks of an NFSv3 client once it has been told of a recovery.
func (k *locker) reclaimIfNotified(ctx context.Context) error {
	notice, ok := k.w.c.notices.Load(k.server().Addr())
	if !ok || notice == k.notice {
		return nil
	}
	for _, r := range k.book.reliedOn(func(r *lockRequest) bool { return r.by == k.life }) {
		err := k.callNLM(ctx, nlmLock, r.wish, r.process, true)
		if errors.Is(err, proto.ErrDenied) {
			k.violate("it cannot reclaim %s", r)
		}
		if err != nil {
			return err
		}
	}
	k.notice = notice.(uint64)
	return nil
}

// callNLM locks or unlocks a range.
func (k *locker) callNLM(ctx context.Context, proc uint32, w wish, process uint32, reclaim bool) error {
	args := nlmArgs{host: "client", state: 1, fh: k.fh, owner: k.owner, process: 2*uint32(k.id) + process, wish: w, reclaim: reclaim}
	return calls3{k.nfs, &k.xid}.nlm(ctx, proc, args)
}

// nlmArgs are the arguments of a lock or an unlock.
type nlmArgs struct {
	host    string
	state   uint32 // of the host's status monitor
	fh      client.FH
	owner   []byte
	process uint32
	wish
	reclaim bool
}

// nlm never asks to wait for a lock, because the server would call back over the real network.
func (c calls3) nlm(ctx context.Context, proc uint32, a nlmArgs) error {
	encode := func(e *xdr.Encoder) {
		e.Opaque(nil) // the cookie
		if proc == nlmLock {
			e.Bool(false) // do not wait
			e.Bool(a.exclusive)
		}
		e.String(a.host)
		e.Opaque(a.fh)
		e.Opaque(a.owner)
		e.Uint32(a.process)
		e.Uint64(a.first)
		e.Uint64(a.last - a.first + 1)
		if proc == nlmLock {
			e.Bool(a.reclaim)
			e.Uint32(a.state)
		}
	}
	r := oncrpc.Request{Program: nlmProgram, Version: nlmVersion, Procedure: proc, Encode: encode}
	return c.call(ctx, r, func(d *xdr.Decoder) error {
		d.Opaque(0) // the cookie
		switch status := d.Uint32(); status {
		case nlmGranted:
			return nil
		case nlmDenied:
			return proto.ErrDenied
		case nlmGrace:
			return proto.ErrGrace
		case nlmStaleHandle:
			return proto.ErrStale
		default:
			return fmt.Errorf("NLM status %d", status)
		}
	})
}
