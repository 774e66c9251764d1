package faulttest

import (
	"context"
	"fmt"
	"net/netip"
	"path"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
)

// lockArea is the directory of each volume that has the locked files.
const lockArea = "locks"

// lockPools are the pools between which the main volume moves. Each also has a volume that stays.
var lockPools = []string{"", awayPool}

func homeVolume(pool string) string { return "home-" + registry.PoolTitle(pool) }

// locksFeature needs seven nodes, so it is not in the table of features.
var locksFeature = feature{
	name: "locks", setUp: startLockHosts,
	actions: []action{
		takeLocks, useLock, releaseLock, sealLocked, sealLocked, changeTicket, changeTicket, breakLock, restartHost, loseHost,
		crashFrontEnd, moveLocks, recoverServingPool, recoverOtherPool,
	},
}

// TestFeaturesWithLocks keeps locks of all versions through seals, rules, restarts, crashes, moves, recoveries and
// expired tickets, on a cluster that is upgraded meanwhile. A lockOracle checks that they end only when they may.
func TestFeaturesWithLocks(t *testing.T) {
	others := slices.DeleteFunc(slices.Clone(features), func(f feature) bool {
		return !slices.Contains([]string{"seals", "lifecycle", "operations"}, f.name)
	})
	seeds(t, 3, func(seed uint64) {
		scenario(t, strconv.FormatUint(seed, 10), seed, func(c *testCluster) {
			c.level = cluster.OldestLevel
			playFeatures(c, append(slices.Clone(others), locksFeature), 2)
		})
	})
}

// startLockHosts adds the pools and the hosts, which take their first locks.
func startLockHosts(w *world) {
	w.addPools(awayPool, awayPool, awayPool, thirdPool)
	w.addresses = map[string][]netip.Addr{}
	for i, pool := range lockPools {
		w.prepareLockPool(pool, netip.AddrFrom4([4]byte{10, 0, 0, byte(101 + i)}))
	}
	w.addLockArea("main")
	w.awaitWell()
	w.load.ctx, w.load.cancel = context.WithCancel(context.Background())
	w.locks = &lockOracle{c: w.testCluster}
	newHost := func(name string, v version) *lockHost {
		addr := netip.AddrFrom4([4]byte{10, 0, 0, byte(211 + len(w.locks.hosts))})
		return &lockHost{oracle: w.locks, name: name, addr: addr, network: w.lan.Boot(addr), version: v, home: lockPools[w.rng.IntN(2)]}
	}
	for i, v := range []version{v3, v40, v42, v42, v42} {
		h := newHost(fmt.Sprint("host", i), v)
		if v == v42 {
			h.name = "Linux NFSv4.2 " + h.name
		}
		if i > 2 {
			h.home = lockPools[i%2]
		}
		w.locks.hosts = append(w.locks.hosts, h)
		w.bootHost(h)
	}
	w.locks.rival = newHost("rival", v42)
	w.locks.rival.boot(w.pool, time.Second, w.locks.testAll)
	takeLocks(w)
}

func (w *world) prepareLockPool(pool string, addr netip.Addr) {
	title := registry.PoolTitle(pool)
	w.must(w.admin().AddAddress(w.ctx(), api.AddressRequest{Address: addr.String() + "/24", Pool: title}))
	w.addresses[pool] = []netip.Addr{addr}
	administer(w, w.admin().CreateVolume, api.Volume{Name: homeVolume(pool), Pool: title}, cluster.EEXIST)
	w.addLockArea(homeVolume(pool))
}

func (w *world) addLockArea(volume string) {
	dir := api.DirectoryRequest{FilePath: api.NewFilePath(path.Join("/", volume, lockArea)), Mode: 0o755}
	w.retry("mkdir", func() error { return w.admin().CreateDirectory(w.ctx(), dir) })
	rule := lifecycle.Rule{Match: "*", Marker: marker, Settle: time.Second, DeleteAfter: time.Second, NoTrash: true}
	administer(w, w.admin().SetLifecycleRule, api.LifecycleRule{Path: dir.Path, Rule: rule, Confirmed: true})
}

// bootHost starts a host that calls its servers only twice in a client lease.
func (w *world) bootHost(h *lockHost) {
	h.boot(w.pool, w.machines[0].conf.NFS.Lease/2, (*hostLease).keep)
}

func stopLockHosts(w *world) {
	w.unlock(w.locks.held(anyLock)...)
	w.load.stop()
}

// takeLocks gives each host a lock in the main volume, and some hosts one in their home volumes.
func takeLocks(w *world) bool {
	for _, h := range w.locks.hosts {
		for _, volume := range []string{"main", homeVolume(h.home)}[:1+w.rng.IntN(2)] {
			if len(w.locks.held(func(k *modelLock) bool { return k.host == h && k.volume == volume })) == 0 {
				w.takeLock(h, volume)
			}
		}
	}
	return true
}

func (w *world) takeLock(h *lockHost, volume string) {
	k := &modelLock{host: h, volume: volume, dir: path.Join("/", volume, lockArea, w.newName("d")), shared: w.rng.IntN(4) == 0}
	k.kerberos = h.version != v3 && !h.ticketExpired.Load() && w.rng.IntN(2) == 0
	k.ruled = !k.shared && w.rng.IntN(2) == 0
	w.note("take %s, shared=%v kerberos=%v ruled=%v", k, k.shared, k.kerberos, k.ruled)
	nfs := w.nfs()
	if volume != "main" {
		nfs = w.nfsOf(w.pick(w.inPool(h.home)))
	}
	dir, err := nfs.Mkdir(w.ctx(), w.handle(nfs, path.Dir(k.dir)), path.Base(k.dir), 0o755)
	w.must(err)
	k.dirFH = slices.Clone(dir)
	k.fh = w.load.create(nfs, k.dirFH, lockFileName, 0)
	w.asHolder(k, "take", func(l *hostLease) error {
		err := l.lock(k, false)
		if err == nil {
			w.locks.add(k)
		}
		return err
	})
	if k.ruled {
		w.load.create(nfs, k.dirFH, marker, 0)
	}
}

// asHolder makes requests of a lock's holder, which must succeed.
func (w *world) asHolder(k *modelLock, what string, requests func(*hostLease) error) {
	stuck := time.AfterFunc(patience, k.host.cancel)
	defer stuck.Stop()
	if err := k.host.inVolume(k.volume, requests); err != nil {
		w.fail("cannot %s %s: %v", what, k, err)
	}
}

// useLock reads under an NFSv4 lock.
func useLock(w *world) bool {
	k, ok := oneOf(w.rng, w.locks.held(func(k *modelLock) bool { return k.host.version != v3 && k.hasTicket() }))
	if ok {
		w.use(k)
	}
	return ok
}

func (w *world) use(k *modelLock) {
	w.note("use %s", k)
	w.asHolder(k, "use", func(l *hostLease) error { return l.read4(k) })
}

func releaseLock(w *world) bool {
	k, ok := oneOf(w.rng, w.locks.held(anyLock))
	if ok {
		w.unlock(k)
	}
	return ok
}

// unlock releases some locks, whose users renew their tickets if they must. No event may say that these locks were lost.
func (w *world) unlock(locks ...*modelLock) {
	for _, k := range locks {
		w.note("release %s", k)
		if !k.hasTicket() {
			k.host.ticketExpired.Store(false)
		}
		if k.host.version != v3 {
			w.use(k)
		}
		w.asHolder(k, "release", func(l *hostLease) error {
			k.reliedOn.Store(false)
			return l.unlock(k)
		})
	}
	for _, k := range locks {
		w.awaitEnd(k)
		if w.clientEvents(k.path()) > 0 {
			w.fail("an event reports the loss of %s, which its holder has kept until it released it", k)
		}
	}
}

func sealLocked(w *world) bool {
	k := w.beginSeal(anyLock)
	if k != nil {
		w.disturb()
		w.run(3 * time.Second)
		w.endSeal(k)
	}
	return k != nil
}

// beginSeal begins to seal the directory of a matching lock, which it returns. It returns nil if there is none.
func (w *world) beginSeal(match func(*modelLock) bool) *modelLock {
	k, ok := oneOf(w.rng, w.locks.held(func(k *modelLock) bool { return match(k) && !k.sealed && (k.shared || k.host.version != v3) }))
	if ok {
		w.note("seal the directory of %s", k)
		administer(w, w.admin().Seal, k.dir)
	}
	return k
}

// endSeal leaves a shared lock under its seal. The seal must still wait for the open of an exclusive lock, and is cancelled.
func (w *world) endSeal(k *modelLock) {
	goal := api.DatasetSealed
	if k.sealed = k.shared; !k.sealed {
		if d := administer(w, w.admin().Dataset, k.dir); d.State == api.DatasetSealed && k.reliedOn.Load() {
			w.fail("%s is sealed under %s", k.dir, k)
		}
		administer(w, w.admin().Unseal, api.UnsealRequest{Path: k.dir, Confirmed: true})
		goal = api.DatasetWritable
	}
	w.await(func() string {
		if d := administer(w, w.admin().Dataset, k.dir); d.State != goal {
			return fmt.Sprintf("%s is %s, not %s: %s", k.dir, d.State, goal, d.Reason)
		}
		return ""
	})
}

// changeTicket lets the ticket of a host's Kerberos user expire, or renews it.
func changeTicket(w *world) bool {
	k, ok := oneOf(w.rng, w.locks.held(func(k *modelLock) bool { return k.kerberos }))
	if ok {
		w.note("the ticket for %s is valid=%v", k, !k.hasTicket())
		k.host.ticketExpired.Store(k.hasTicket())
	}
	return ok
}

// breakLock revokes a lock whose process has ended without closing its file yet.
func breakLock(w *world) bool {
	k, ok := oneOf(w.rng, w.locks.held((*modelLock).hasTicket))
	if !ok {
		return false
	}
	w.note("break %s", k)
	w.permitLoss(k)
	w.revoke(k)
	if k.host.version != v3 {
		w.asHolder(k, "close the file of", func(l *hostLease) error { return l.close4(k) })
	}
	w.awaitLoss(k)
	return true
}

func (w *world) revoke(k *modelLock) {
	for _, l := range w.listed(k) {
		administer(w, w.admin().BreakLock, l.ID, cluster.ENOENT)
	}
}

// someHost returns a host with its locks, or nil.
func (w *world) someHost() (*lockHost, []*modelLock) {
	some, ok := oneOf(w.rng, w.locks.held(anyLock))
	if !ok {
		return nil, nil
	}
	return some.host, w.locks.held(func(k *modelLock) bool { return k.host == some.host })
}

func restartHost(w *world) bool {
	h, locks := w.someHost()
	if h == nil {
		return false
	}
	w.note("restart %s", h)
	w.permitLoss(locks...)
	h.powerOff()
	w.bootHost(h)
	w.awaitLoss(locks...)
	return true
}

// loseHost ends a host until its locks are gone. They must last for its client lease, and those of NFSv3 until they are broken.
func loseHost(w *world) bool {
	h, locks := w.someHost()
	if h == nil {
		return false
	}
	w.note("power off %s", h)
	lease := w.machines[0].conf.NFS.Lease
	w.checkLocks() // both pools serve, so the renewals take no time
	if h.version != v3 {
		w.renewLastTime(h)
	}
	h.powerOff()
	if h.version == v3 {
		w.run(lease + 2*time.Second)
	} else {
		w.run(lease / 2)
	}
	w.permitLoss(locks...)
	if h.version == v3 {
		for _, k := range locks {
			w.revoke(k)
		}
	}
	w.awaitLoss(locks...)
	w.bootHost(h)
	return true
}

// renewLastTime renews each client lease of an NFSv4 host.
func (w *world) renewLastTime(h *lockHost) {
	for _, pool := range lockPools {
		l := h.leases[pool]
		w.must(l.inTurn(l.renewIfMounted))
	}
}

// crashFrontEnd crashes the node that has the floating address of a pool.
func crashFrontEnd(w *world) bool {
	w.crashFrontEndOf(lockPools[w.rng.IntN(2)])
	return true
}

func (w *world) crashFrontEndOf(pool string) {
	if m := w.holder(w.addresses[pool][0]); m != nil {
		[]func(){m.kill, m.powerOff}[w.rng.IntN(2)]()
		w.runUpTo(4 * time.Second)
		m.start()
	}
}

func (w *world) otherPool() string { return lockPools[1-slices.Index(lockPools, w.pool)] }

// moveLocks moves the main volume to the other pool. The move must wait for its locks, unless it is forced.
// It must then wait for the mounts of Linux, and is forced when it has no more locks to break.
func moveLocks(w *world) bool {
	if w.level != 0 { // no volume moves during an upgrade
		return false
	}
	takeLocks(w)
	from, to, force := w.pool, w.otherPool(), w.rng.IntN(3) == 0
	w.note("move the volume to pool %s with force=%v", registry.PoolTitle(to), force)
	inMain := w.locks.held(func(k *modelLock) bool { return k.volume == "main" })
	if force {
		w.permitLoss(inMain...)
	}
	administer(w, w.admin().MoveVolume, api.MoveRequest{Volume: "main", Pool: registry.PoolTitle(to), Force: force})
	if !force {
		w.awaitObstacle("a lock", "hold locks")
		w.checkLocks()
		w.unlock(inMain...)
		w.awaitObstacle("a mount", "may have the volume mounted")
		administer(w, w.admin().MoveVolume, api.MoveRequest{Volume: "main", Pool: registry.PoolTitle(to), Force: true})
	}
	if !force && w.rng.IntN(2) == 0 { // a crash can lose the events of a forced move
		w.runUpTo(500 * time.Millisecond)
		w.crashFrontEndOf([]string{from, to}[w.rng.IntN(2)])
	}
	w.awaitMove(registry.PoolTitle(to))
	w.pool = to
	for _, h := range w.locks.hosts {
		h.mount("main", to)
	}
	if force {
		w.awaitLoss(inMain...)
	}
	w.checkLocks()
	return true
}

// recoverServingPool recovers the pool of the main volume, which may have arrived just before.
func recoverServingPool(w *world) bool {
	if w.rng.IntN(3) == 0 {
		moveLocks(w)
	}
	takeLocks(w)
	return w.recoverLocks(w.pool)
}

// recoverOtherPool recovers the pool without the main volume, which may have left just before.
func recoverOtherPool(w *world) bool {
	if w.rng.IntN(3) == 0 {
		moveLocks(w)
	}
	takeLocks(w)
	return w.recoverLocks(w.otherPool())
}

// recoverLocks recovers a pool during a seal. Its last node may crash during the grace period.
// Only a user without a ticket may lose a lock.
func (w *world) recoverLocks(pool string) bool {
	sealing := w.beginSeal((*modelLock).hasTicket)
	crashes := w.rng.IntN(3) == 0
	if crashes { // the node then forgets the names of the clients that have got new ids
		w.noteHolders(w.locks.held(anyLock)...)
	}
	w.locks.recovering.Store(true)
	lost := w.beginRecovery(pool)
	if crashes {
		w.runUpTo(5 * time.Second)
		w.crashFrontEndOf(pool)
	}
	w.retry("the grace period", func() error {
		r, err := w.inPool(thirdPool)[0].node.Member().RegistryAt(w.ctx())
		if err == nil && r.Grace(pool).Open() {
			return fmt.Errorf("it does not end: %+v", r.Grace(pool))
		}
		return err
	})
	w.checkLocks()
	w.endRecovery(pool, lost)
	if sealing != nil {
		w.endSeal(sealing)
	}
	for _, k := range w.locks.watched(func(k *modelLock) bool { return !k.reliedOn.Load() }) {
		w.note("%s is given up", k)
		w.awaitLoss(k)
	}
	w.locks.recovering.Store(false)
	return true
}
