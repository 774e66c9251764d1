package systest

import (
	"bufio"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/kclient"
)

// startKnfsd exports a tmpfs. It grants no delegations, like a strict volume.
const startKnfsd = startStatd + `modprobe -d /run/kmod nfsd; echo 0 >/proc/sys/fs/leases-enable
	mkdir /var/lib/nfs/v4recovery /mnt/x; touch /var/lib/nfs/etab /var/lib/nfs/rmtab
	mount -t tmpfs x /mnt/x; mount -t nfsd nfsd /proc/fs/nfsd
	exportfs -i -o rw,fsid=0,no_root_squash,no_subtree_check '*:/mnt/x'
	rpc.mountd; rpc.nfsd --grace-time 10 8`

// TestRemovedFilesLikeKnfsd has two machines make the same random calls on knfsd and on Hawser, through two of its
// nodes, and compares each result. Only the differences in docs/nfs.md#files-that-are-removed-while-in-use are allowed.
// The mounts cache neither names nor the attributes of files, because results would then depend on timers.
// HAWSER_SEEDS sets the number of seeds, each of which runs over NFSv3 and NFSv4.2.
func TestRemovedFilesLikeKnfsd(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	if _, err := exec.LookPath("rpc.nfsd"); err != nil {
		testtier.Missing(t, "the package nfs-kernel-server")
	}
	seeds := testtier.Pick(24, 1000)
	if n, err := strconv.Atoi(os.Getenv("HAWSER_SEEDS")); err == nil {
		seeds = n
	}
	c := startClusterOf(t, 3, 3, strings.Replace(nodeConfig, "level: debug", "level: info", 1))
	_, work := c.workProgram()
	c.boot(3, kclient.Options{Memory: "512M"}).run(testtier.Guard, startKnfsd)
	for i := 1; i <= 2; i++ {
		c.client(i, "512M").run(testtier.Guard, startStatd+fmt.Sprintf(`
			attach() { mkdir -p /mnt/$2/$1; mount -t nfs -o vers=$2,acregmin=0,acregmax=0,lookupcache=none,nordirplus $3 /mnt/$2/$1; }
			attach hawser 3 %[1]s:/main; attach hawser 4.2 %[1]s:/main; attach knfsd 3 %[2]s:/mnt/x; attach knfsd 4.2 %[2]s:/
			for dir in /mnt/*/knfsd; do flock $dir/grace true; done
			%[3]s calls %[4]s:7000 >/tmp/calls.log 2>&1 &
			until ss -ltn | grep -q :7000; do sleep 0.1; done`, c.lab.HostAddr(i), kclient.GuestAddr(3), work, kclient.GuestAddr(i)))
	}
	var (
		next, failed atomic.Int64
		mu           sync.Mutex
		total        = map[string]int{}
		workers      sync.WaitGroup
	)
	first, began := testtier.Seed(t), time.Now()
	for range 16 {
		workers.Go(func() {
			for i := int(next.Add(1) - 1); i < 2*seeds && failed.Load() < 5; i = int(next.Add(1) - 1) {
				r := newRemovalRun(first+uint64(i/2), []string{"3", "4.2"}[i%2])
				if err := r.play(t, c.lab); err != nil {
					failed.Add(1)
					t.Errorf("HAWSER_SEED=%d, NFSv%s: %v, after\n%s", first+uint64(i/2), r.version, err, strings.Join(r.log, "\n"))
				}
				mu.Lock()
				for what, n := range r.seen {
					total[what] += n
				}
				if total["runs"]++; total["runs"]%20 == 0 {
					t.Logf("%d runs with %d calls after %v", total["runs"], total["calls"], time.Since(began).Round(time.Second))
				}
				mu.Unlock()
			}
		})
	}
	workers.Wait()
	t.Logf("%d seeds in %v: %v", seeds, time.Since(began).Round(time.Second), total)
	if seeds >= 24 && (total[seenHidden] == 0 || total[seenRmdir] == 0) {
		t.Error("no seed has removed a file in use, or its directory")
	}
	c.wait(time.Minute, "the end of the hidden names", func() error { // every file is closed
		if out := c.must(1, "rm", "list"); !t.Failed() && strings.Contains(out, ".nfs") {
			return errors.New(out)
		}
		return nil
	})
	c.check()
}

// The events that a removalRun counts, besides its calls and the allowed differences.
const (
	seenHidden = "closes of hidden names"
	seenRmdir  = "removed directories with hidden names"
)

// A callServer is a connection to `work calls` on one machine, for one NFS server.
type callServer struct {
	net.Conn
	replies *bufio.Reader
	root    string // replaces @ in a call
}

// A callResult has the text to compare, and a detail that differs between servers.
type callResult struct{ text, detail string }

func (s *callServer) call(line string) callResult {
	_ = s.SetDeadline(time.Now().Add(testtier.Guard))
	_, _ = fmt.Fprintln(s, strings.ReplaceAll(line, "@", s.root)) // the read fails too
	reply, err := s.replies.ReadString('\n')
	if err != nil {
		return callResult{text: fmt.Sprintf("no reply for %s: %v", s.root, err)}
	}
	text, detail, _ := strings.Cut(strings.TrimSuffix(reply, "\n"), "\t")
	return callResult{text, detail}
}

// A fileSlot is where a machine keeps a file in use.
type fileSlot struct{ machine, number int }

// An openedFile describes the file in a fileSlot.
type openedFile struct {
	ino                string // on knfsd
	regular, exclusive bool
}

// A removalRun is one seed with one version of NFS.
type removalRun struct {
	*rand.Rand
	version, name string
	hawser, knfsd [2]*callServer
	dirs          [2]string
	made          int // directories
	files         map[fileSlot]*openedFile
	lockFiles     map[string]bool   // the inodes on knfsd that have lost a name while they had an exclusive lock
	inos          map[string]string // from those of knfsd to those of Hawser
	log           []string
	seen          map[string]int
	err           error // the first difference
}

func newRemovalRun(seed uint64, version string) *removalRun {
	return &removalRun{
		Rand: rand.New(rand.NewPCG(seed, 0)), version: version, name: fmt.Sprintf("%d-%s", seed, version),
		files: map[fileSlot]*openedFile{}, lockFiles: map[string]bool{}, inos: map[string]string{}, seen: map[string]int{},
	}
}

func (r *removalRun) play(t *testing.T, lab *kclient.Lab) error {
	for machine := range 2 {
		for server, to := range map[string]*[2]*callServer{"hawser": &r.hawser, "knfsd": &r.knfsd} {
			conn, err := lab.Dial(t.Context(), kclient.GuestAddr(machine+1)+":7000")
			if err != nil {
				return err
			}
			defer conn.Close()
			to[machine] = &callServer{Conn: conn, replies: bufio.NewReader(conn), root: path.Join("/mnt", r.version, server, r.name)}
		}
	}
	r.do(fileSlot{}, "mkdir", "@")
	r.newDir(0)
	r.newDir(1)
	for i := 0; i < 40 && r.err == nil; i++ {
		r.step()
	}
	r.survey()
	for _, s := range r.usedSlots() {
		r.close(s)
	}
	r.survey()
	return r.err
}

func (r *removalRun) newDir(i int) {
	r.made++
	r.dirs[i] = fmt.Sprint("@/", r.made)
	r.do(fileSlot{}, "mkdir", r.dirs[i])
}

func (r *removalRun) paths() []string {
	return []string{r.dirs[0] + "/a", r.dirs[0] + "/b", r.dirs[1] + "/a"}
}

func (r *removalRun) usedSlots() []fileSlot {
	return slices.SortedFunc(maps.Keys(r.files), func(a, b fileSlot) int { return 2*(a.number-b.number) + a.machine - b.machine })
}

func (r *removalRun) oneOf(choices ...string) string { return choices[r.IntN(len(choices))] }

func (r *removalRun) step() {
	s := fileSlot{machine: r.IntN(2), number: r.IntN(3)}
	a, b := r.oneOf(r.paths()...), r.oneOf(r.paths()...)
	switch n := r.IntN(100); {
	case n < 60 && r.files[s] != nil:
		r.use(s, a)
	case n < 60:
		r.open(s, a)
	case n < 72:
		r.noteLocks(a)
		r.do(s, "unlink", a)
	case n < 80:
		r.noteLocks(b)
		r.do(s, "rename", a, b)
	case n < 89:
		r.do(s, "link", a, b)
	case n < 92:
		r.do(s, r.oneOf("mkfifo", "symlink"), a)
	case n < 95:
		r.removeDir(s, r.IntN(2))
	default:
		r.do(s, "stat", a)
		r.do(s, "list", path.Dir(a))
	}
}

// hasType takes the digits of a type in st_mode.
func (res callResult) hasType(octal string) bool {
	return strings.HasPrefix(res.text, "type="+octal+" ")
}

func (r *removalRun) open(s fileSlot, name string) {
	var res callResult
	switch stat := r.do(s, "stat", name); {
	case stat.text == "ENOENT" && r.IntN(6) == 0:
		res = r.do(s, "bind", name)
	case stat.text == "ENOENT" || stat.hasType("10") || stat.hasType("1"): // a file or a pipe
		res = r.do(s, "open", name, r.oneOf("create", "create", "create", "write", "read"))
	default:
		res = r.do(s, "pin", name)
	}
	if res.detail != "" {
		r.files[s] = &openedFile{ino: res.detail, regular: res.hasType("10")}
	}
}

func (r *removalRun) use(s fileSlot, name string) {
	f := r.files[s]
	switch call := r.oneOf("close", "close", "fstat", "fstat", "chmod", "flink", "reopen", "read", "write", "truncate", "lock", "lock"); {
	case call == "close":
		r.close(s)
	case call == "chmod":
		r.do(s, call, fmt.Sprint(0o640+r.IntN(8)))
	case call == "flink":
		r.do(s, call, name)
	case !f.regular:
		r.do(s, "fstat")
	case call == "write", call == "truncate":
		r.do(s, call, fmt.Sprint(r.IntN(9)), fmt.Sprint(r.IntN(1000)))
	case call == "lock":
		mode := r.oneOf("exclusive", "exclusive", "shared", "none")
		if r.do(s, call, mode).text == "ok" {
			f.exclusive = mode == "exclusive"
		}
	default:
		r.do(s, call)
	}
}

func (r *removalRun) close(s fileSlot) {
	hidden := r.do(s, "close").detail
	delete(r.files, s)
	if hidden == "" {
		return
	}
	r.seen[seenHidden]++
	if !slices.Contains(r.dirs[:], "@/"+path.Base(path.Dir(hidden))) {
		r.survey() // waits for the client's REMOVE
	}
}

// noteLocks precedes a call that may remove a name.
func (r *removalRun) noteLocks(name string) {
	for _, s := range r.usedSlots() {
		if f := r.files[s]; f.exclusive && r.do(fileSlot{}, "stat", name).detail == f.ino {
			r.lockFiles[f.ino] = true
		}
	}
}

// removeDir goes on in a new directory, because knfsd may have kept the old one.
func (r *removalRun) removeDir(s fileSlot, i int) {
	for _, name := range r.paths() {
		if path.Dir(name) == r.dirs[i] && r.IntN(8) > 0 {
			r.noteLocks(name)
			r.do(s, "unlink", name)
		}
	}
	if r.do(s, "rmdir", r.dirs[i]).text == "ok" {
		r.newDir(i)
	}
}

func (r *removalRun) survey() {
	for _, s := range r.usedSlots() {
		r.do(s, "fstat")
	}
	for _, name := range r.paths() {
		r.do(fileSlot{machine: r.IntN(2)}, "stat", name)
	}
}

// do makes a call on both servers, and returns the result of knfsd. It repeats a call that only
// looks, because a client removes a hidden name in the background.
func (r *removalRun) do(s fileSlot, call string, args ...string) (want callResult) {
	line := fmt.Sprintf("%s %d %s", call, s.number, strings.Join(args, " "))
	looks := call == "stat" || call == "fstat" || call == "list"
	r.seen["calls"]++
	for pause := time.Millisecond; ; pause *= 2 {
		got := r.hawser[s.machine].call(line)
		var allowed string
		if call == "flink" && got.text == "ESTALE" { // knfsd must not make the link either
			want, allowed = got, r.allowedDifference(s, call, got)
		}
		if allowed == "" {
			want = r.reference(s, call, line)
		}
		same := got.text == want.text && r.sameFile(got, want)
		if !same {
			allowed = r.allowedDifference(s, call, got)
		}
		if !same && allowed == "" && looks && pause < 5*time.Second && r.err == nil {
			time.Sleep(pause)
			continue
		}
		if allowed != "" {
			r.seen[allowed]++
		}
		if r.err == nil {
			r.log = append(r.log, fmt.Sprintf("machine %d: %s: %s %s", s.machine, line, want, allowed))
		}
		if r.err == nil && !same && allowed == "" {
			r.err = fmt.Errorf("Hawser answers %v, and knfsd %v", got, want)
		}
		return want
	}
}

// sameFile reports whether two results do not contradict the inode numbers of earlier ones.
func (r *removalRun) sameFile(got, want callResult) bool {
	if !strings.HasPrefix(want.text, "type=") {
		return (got.detail == "") == (want.detail == "")
	}
	if r.inos[want.detail] == "" && !slices.Contains(slices.Collect(maps.Values(r.inos)), got.detail) {
		r.inos[want.detail] = got.detail
	}
	return r.inos[want.detail] == got.detail
}

// reference makes a call on knfsd. Listings and the removal of a directory pass over .nfs names.
func (r *removalRun) reference(s fileSlot, call, line string) callResult {
	res := r.knfsd[s.machine].call(line)
	switch {
	case call == "list":
		res.text = strings.Join(slices.DeleteFunc(strings.Fields(res.text), func(name string) bool { return strings.HasPrefix(name, ".nfs") }), " ")
	case call == "rmdir" && res.text == "ENOTEMPTY" && r.reference(s, "list", strings.Replace(line, call, "list", 1)).text == "":
		r.seen[seenRmdir]++
		res.text = "ok"
	}
	return res
}

// allowedDifference names the sentence of the manual that explains a result of Hawser, if there is one.
func (r *removalRun) allowedDifference(s fileSlot, call string, got callResult) string {
	f := r.files[s]
	if f == nil || !slices.Contains([]string{"fstat", "chmod", "flink", "reopen", "read", "write", "truncate", "lock"}, call) {
		return ""
	}
	var visible, hidden int
	var own bool
	// Lookups in the mount under test would change the client's cache for only one of the servers.
	otherMount := path.Join("/mnt", map[string]string{"3": "4.2", "4.2": "3"}[r.version], "knfsd", r.name)
	links := r.knfsd[s.machine].call(fmt.Sprintf("links %d %s", s.number, otherMount))
	if _, err := fmt.Sscan(links.text, &visible, &hidden, &own); err != nil || visible > 0 || own {
		return ""
	}
	hasOpen := r.version != "3" && f.regular
	unlinked := got.text == "ESTALE" || got.text == "ENOENT" && call == "flink" || strings.HasSuffix(got.text, "links=0")
	switch {
	case hidden == 0 && !hasOpen:
		return "a file without links becomes stale"
	case hasOpen && unlinked && (call == "flink" || call == "reopen"):
		return "another machine cannot open or link it again"
	case hidden > 0 && r.lockFiles[f.ino] && unlinked && (call == "fstat" || call == "flink" || call == "reopen"):
		return "a lock file shows no link"
	}
	return ""
}
