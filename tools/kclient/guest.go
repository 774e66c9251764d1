package kclient

import (
	"bufio"
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/cpu"
)

// umlProgram is the kernel of Debian's package user-mode-linux.
const umlProgram = "linux.uml"

//go:embed init.sh
var initScript []byte

// Options selects a guest's kernel and memory size.
type Options struct {
	// Kernel is a directory created by FetchKernels. The default is the installed kernel.
	Kernel string
	// Memory is the memory size in UML's notation, including the page cache. The default is 1G.
	Memory string
	// PollEvery is the longest delay of a reply whose interrupt the guest has missed. The default
	// of 2 ms suits measurements, and costs several percent of a processor while a command runs.
	PollEvery time.Duration
	// Label, which consists of letters and digits, appears in the arguments of the kernel's process.
	Label string
	// Poison makes the kernel fill freed memory with a pattern, and check that pattern before it reuses the memory.
	// It logs each write to such memory, and sets the flag TaintBadPage in /proc/sys/kernel/tainted.
	Poison bool
}

// TaintBadPage is the flag with which the kernel records that it has found corrupt memory.
const TaintBadPage = 1 << 5

// A Guest is a running kernel. It can run several commands concurrently.
type Guest struct {
	lab     *Lab
	tap     int
	process *exec.Cmd
	console io.WriteCloser
	scratch string
	exited  chan struct{}
	ready   chan struct{}
	polling chan struct{} // full while pollDevices sends signals

	pollEvery time.Duration

	mu      sync.Mutex
	next    int
	waiting map[int]chan int // exit status, by command
	tail    []string         // the last lines of the console
}

// StartGuest boots a kernel on tap i (from 1) of the lab and waits until it
// takes commands.
func (l *Lab) StartGuest(ctx context.Context, i int, o Options) (*Guest, error) {
	linux, modules := umlProgram, "/usr/lib/uml/modules/*"
	if o.Kernel != "" {
		linux, modules = filepath.Join(o.Kernel, "linux"), filepath.Join(o.Kernel, "modules", "*")
	}
	found, err := filepath.Glob(modules)
	if err != nil || len(found) == 0 {
		return nil, fmt.Errorf("no kernel modules in %s: install user-mode-linux, or name a folder that holds a fetched kernel", modules)
	}
	if modules, err = filepath.EvalSymlinks(found[0]); err != nil {
		return nil, err
	}
	processor, err := nextCPU()
	if err != nil {
		return nil, err
	}
	scratch, err := os.MkdirTemp("", "kclient-"+o.Label)
	if err != nil {
		return nil, err
	}
	init := filepath.Join(scratch, "init")
	if err := os.WriteFile(init, initScript, 0o700); err != nil {
		return nil, errors.Join(err, os.RemoveAll(scratch))
	}
	memory := o.Memory
	if memory == "" {
		memory = "1G"
	}
	g := &Guest{
		lab: l, tap: i, scratch: scratch, pollEvery: cmp.Or(o.PollEvery, 2*time.Millisecond),
		exited: make(chan struct{}), ready: make(chan struct{}), polling: make(chan struct{}, 1), waiting: map[int]chan int{},
	}
	g.process = l.Command(context.WithoutCancel(ctx), 0, "taskset", "-c", processor, linux,
		"mem="+memory, "root=/dev/root", "rootfstype=hostfs", "rootflags=/", "ro", "quiet", "init="+init,
		"lpj=5000000", "initcall_blacklist=raid6_select_algo,calibrate_xor_blocks", // skips the benchmarks of a boot, which take a second
		"k_scratch="+scratch, "k_modules="+modules, "k_ip="+GuestAddr(i)+"/24", fmt.Sprintf("k_name=client%d", i), "k_end=1",
		fmt.Sprintf("vec0:transport=tap,ifname=tap%d,depth=128,gro=1,mtu=%s", i, mtu), "con=null", "con0=fd:0,fd:1")
	if o.Poison {
		g.process.Args = append(g.process.Args, "slub_debug=FP")
	}
	g.process.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	g.process.Env = append(os.Environ(), "TMPDIR="+memoryDir(scratch))
	if cpu.X86.HasAMXTile {
		library, err := buildAMXLibrary(ctx, scratch)
		if err != nil {
			return nil, errors.Join(err, os.RemoveAll(scratch))
		}
		g.process.Env = append(g.process.Env, "LD_PRELOAD="+library)
	}
	if g.console, err = g.process.StdinPipe(); err != nil {
		return nil, errors.Join(err, os.RemoveAll(scratch))
	}
	out, err := g.process.StdoutPipe()
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(scratch))
	}
	g.process.Stderr = g.process.Stdout
	if err := g.process.Start(); err != nil {
		return nil, errors.Join(err, os.RemoveAll(scratch))
	}
	go g.watch(out)
	l.mu.Lock()
	l.guests[i] = g
	l.mu.Unlock()
	select {
	case <-g.ready:
		go g.keepTimerRunning()
		return g, nil
	case <-g.exited:
		err = errors.New("the guest ended while it booted")
	case <-time.After(4 * time.Minute):
		err = errors.New("the guest did not boot within four minutes")
	case <-ctx.Done():
		err = ctx.Err()
	}
	return nil, errors.Join(fmt.Errorf("%w; its console:\n%s", err, g.Console()), g.Close())
}

// GuestAddr returns the address of the guest on tap i.
func GuestAddr(i int) string { return fmt.Sprintf("%s.%d", Subnet, 100+i) }

// consoleLines is how much of a guest's console is kept.
const consoleLines = 200

// watch reads the console. It handles the init script's reports and keeps the other lines for
// Console.
func (g *Guest) watch(out io.Reader) {
	defer close(g.exited)
	lines := bufio.NewScanner(out)
	for lines.Scan() {
		line := strings.TrimSpace(lines.Text())
		id, status, report := strings.Cut(strings.TrimPrefix(line, "kclient-done "), " ")
		n, err1 := strconv.Atoi(id)
		code, err2 := strconv.Atoi(status)
		switch {
		case line == "kclient-ready":
			close(g.ready)
		case strings.HasPrefix(line, "kclient-done ") && report && err1 == nil && err2 == nil:
			g.mu.Lock()
			if c := g.waiting[n]; c != nil {
				c <- code // buffered
				delete(g.waiting, n)
			}
			g.mu.Unlock()
		default:
			g.mu.Lock()
			if g.tail = append(g.tail, line); len(g.tail) > consoleLines {
				g.tail = g.tail[1:]
			}
			g.mu.Unlock()
		}
	}
	// The exit status is meaningless, because a guest ends by power-off or by a signal.
	_ = g.process.Wait()
}

// Console returns the last lines of the guest's console.
func (g *Guest) Console() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return strings.Join(g.tail, "\n")
}

// pollDevices makes the guest check its devices regularly, until ctx ends. User-mode Linux
// misses the interrupt for about 1% of replies, more often the faster the server is, and
// would otherwise wait 200 ms for TCP to retransmit.
func (g *Guest) pollDevices(ctx context.Context) {
	// One of the commands that run polls for all.
	select {
	case g.polling <- struct{}{}:
		defer func() { <-g.polling }()
	case <-ctx.Done():
		return
	}
	for range time.Tick(g.pollEvery) {
		if ctx.Err() != nil || g.process.Process.Signal(syscall.SIGIO) != nil {
			return
		}
	}
}

// keepTimerRunning gives the guest an extra timer interrupt every second, until the guest ends.
// User-mode Linux arms its timer in the handler of the previous interrupt. If it misses one, it
// still takes commands, but no sleep in it ever ends.
func (g *Guest) keepTimerRunning() {
	for range time.Tick(time.Second) {
		if g.process.Process.Signal(syscall.SIGALRM) != nil {
			return
		}
	}
}

// A Result is the output and exit status of a command in a guest.
type Result struct {
	Output string // standard output and error
	Status int
}

// Run runs a shell script in the guest and returns its output. An error means that the guest did
// not answer. A script that fails has a nonzero Status instead.
func (g *Guest) Run(ctx context.Context, script string) (Result, error) {
	done := make(chan int, 1)
	g.mu.Lock()
	g.next++
	id := g.next
	g.waiting[id] = done
	g.mu.Unlock()
	base := filepath.Join(g.scratch, strconv.Itoa(id))
	if err := os.WriteFile(base+".cmd", []byte(script), 0o600); err != nil {
		return Result{}, err
	}
	// The guest then only opens the file. To create it, the guest would depend on the errno of a
	// failed lookup, which user-mode Linux 6.1 does not protect from its signal handlers.
	if err := os.WriteFile(base+".out", nil, 0o600); err != nil {
		return Result{}, err
	}
	if _, err := fmt.Fprintf(g.console, "%d\n", id); err != nil {
		return Result{}, fmt.Errorf("guest %d takes no commands: %w; its console:\n%s", g.tap, err, g.Console())
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go g.pollDevices(ctx)
	r := Result{Status: -1}
	var err error
	select {
	case r.Status = <-done:
	case <-g.exited:
		err = fmt.Errorf("guest %d ended; its console:\n%s", g.tap, g.Console())
	case <-ctx.Done():
		err = fmt.Errorf("guest %d: %w; its console:\n%s", g.tap, ctx.Err(), g.Console())
	}
	out, readErr := os.ReadFile(base + ".out")
	r.Output = string(out)
	if err == nil {
		err = readErr
	}
	return r, err
}

// Close stops the guest like a power cut, so the server keeps the state of its mounts until the
// lease expires. Unmount first for a graceful stop.
func (g *Guest) Close() error {
	g.lab.mu.Lock()
	if g.lab.guests[g.tap] == g {
		delete(g.lab.guests, g.tap)
	}
	g.lab.mu.Unlock()
	// The kernel and the processes that it runs are one process group.
	err := syscall.Kill(-g.process.Process.Pid, syscall.SIGKILL)
	if errors.Is(err, syscall.ESRCH) {
		err = nil
	}
	<-g.exited
	return errors.Join(err, os.RemoveAll(g.scratch))
}
