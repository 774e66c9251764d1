package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"
	"github.com/vbauerster/mpb/v8"
	"github.com/vbauerster/mpb/v8/decor"

	"github.com/hawserfs/hawser/internal/parse"
	"github.com/hawserfs/hawser/tools/bench"
)

func benchCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "bench", Short: "Run benchmarks"}
	cmd.AddCommand(cleanUpOnHangup(benchNFS()), cleanUpOnHangup(benchCrowd()), cleanUpOnHangup(benchTrain()))
	return cmd
}

func benchNFS() *cobra.Command {
	cfg := bench.Default()
	cmd := &cobra.Command{
		Use: "nfs SERVER", Short: "Measure the throughput and latency of an NFSv4.1 or 4.2 server", Args: cobra.ExactArgs(1),
		Long: "Benchmark any NFSv4.1 or 4.2 server with the built-in client, which has no cache; nothing is\n" +
			"mounted. SERVER is HOST, HOST:PORT or HOST:PORT/DIR. The benchmark works in a temporary directory\n" +
			"under DIR, and removes it at the end or on Ctrl-C.\n\n" +
			"With --compare, identical runs alternate between two servers, or two directories of one server.\n\n" +
			"Workloads: " + strings.Join(bench.Workloads(), ", ") + ".",
	}
	f := cmd.Flags()
	f.Var(newBytes(&cfg.FileSize), "size", "size of each job's large file")
	f.Var(newBytes(&cfg.SmallSize), "small-size", "size of a small file")
	f.IntVar(&cfg.Files, "files", cfg.Files, "files in the large directory, and small files in the tree")
	f.IntVarP(&cfg.Jobs, "jobs", "j", cfg.Jobs, "number of concurrent workers")
	f.IntVar(&cfg.Rate, "rate", cfg.Rate, "operations per second; latency counts from each operation's scheduled start (0: unlimited)")
	f.IntVar(&cfg.Depth, "depth", cfg.Depth, "large-file READs or WRITEs in flight per job")
	cmd.RunE = benchRunner(cmd, &cfg)
	return withJSON(cmd)
}

// benchRunner adds the flags that the benchmarks of package bench share, and returns the function that runs one.
func benchRunner(cmd *cobra.Command, cfg *bench.Config) func(*cobra.Command, []string) error {
	var dir, compare, drop string
	f := cmd.Flags()
	f.StringVar(&dir, "dir", "", "directory to use if SERVER includes none")
	f.StringVar(&compare, "compare", "", "second server to benchmark and compare with")
	f.StringSliceVar(&cfg.Workloads, "workloads", nil, "workloads to run (default: all)")
	f.Var(newBytes(&cfg.Block), "block", "size of sequential READs and WRITEs")
	f.Var(newBytes(&cfg.RandomBlock), "random-block", "size of random READs and WRITEs")
	f.BoolVar(&cfg.Sync, "sync", false, "ask for FILE_SYNC in each WRITE, instead of a COMMIT at the end")
	f.DurationVar(&cfg.Duration, "duration", cfg.Duration, "duration of each run; runs that create or remove files may finish earlier")
	f.IntVar(&cfg.Runs, "runs", cfg.Runs, "runs of each workload")
	f.IntVar(&cfg.Warmup, "warmup", cfg.Warmup, "unmeasured warm-up runs, which also verify the data they read")
	f.Uint64Var(&cfg.Seed, "seed", cfg.Seed, "random seed for the data and the order of operations")
	f.Uint32Var(&cfg.Minor, "minor", cfg.Minor, "NFSv4 minor version: 1 or 2")
	f.IntVar(&cfg.Conns, "connections", cfg.Conns, "TCP connections of a session")
	addUserFlags(f, &cfg.UID, &cfg.GID)
	f.DurationVar(&cfg.Timeout, "timeout", cfg.Timeout, "fail if a server is unresponsive for this long")
	f.StringVar(&drop, "drop-caches", "", "shell command that drops the caches of $SERVER before each read run")
	return func(cmd *cobra.Command, args []string) error {
		if compare != "" {
			args = append(args, compare)
		}
		for _, text := range args {
			server, err := bench.ParseServer(text, dir)
			if err != nil {
				return err
			}
			cfg.Servers = append(cfg.Servers, server)
		}
		if drop != "" {
			cfg.DropCaches = dropCaches(drop, cmd.ErrOrStderr())
		}
		show, stop := progressBar(cmd.Context(), cmd.ErrOrStderr())
		cfg.Progress = show
		report, err := bench.Run(cmd.Context(), *cfg)
		stop()
		switch {
		case cmd.Context().Err() != nil && err == cmd.Context().Err():
			return fmt.Errorf("benchmark interrupted; its files on %s were removed", args[0])
		case cmd.Context().Err() != nil && err != nil:
			return fmt.Errorf("benchmark interrupted: %w", err)
		case err != nil:
			return err
		case wantsJSON(cmd):
			return writeJSON(cmd.OutOrStdout(), report)
		}
		return report.WriteText(cmd.OutOrStdout())
	}
}

// dropCaches returns a function that runs a shell command to empty a server's caches.
func dropCaches(command string, out io.Writer) func(context.Context, bench.Server) error {
	return func(ctx context.Context, server bench.Server) error {
		sh := exec.CommandContext(ctx, "sh", "-c", command)
		sh.Env = append(os.Environ(), "SERVER="+server.Addr)
		sh.Stdout, sh.Stderr = out, out
		if err := sh.Run(); err != nil {
			return fmt.Errorf("--drop-caches %q: %w", command, err)
		}
		return nil
	}
}

// progressBar returns functions that update and remove a progress bar. show is nil unless out is
// a terminal.
func progressBar(ctx context.Context, out io.Writer) (show func(bench.Progress), stop func()) {
	if !isTerminal(fileOf(out)) {
		return nil, func() {}
	}
	const whole = 1000
	what := make(chan string, 1) // the latest
	last := ""
	p := mpb.NewWithContext(context.WithoutCancel(ctx), mpb.WithOutput(fileOf(out)), mpb.WithWidth(40))
	bar := p.AddBar(whole,
		mpb.BarRemoveOnComplete(),
		mpb.PrependDecorators(decor.Percentage()),
		mpb.AppendDecorators(decor.Elapsed(decor.ET_STYLE_MMSS), decor.Any(func(decor.Statistics) string {
			select {
			case last = <-what:
			default:
			}
			return "  " + last
		})),
	)
	show = func(at bench.Progress) {
		select {
		case <-what:
		default:
		}
		what <- at.What
		// Keep the bar short of complete until it is stopped.
		bar.SetCurrent(min(int64(at.Done*whole), whole-1))
	}
	return show, func() {
		bar.Abort(true)
		p.Wait()
	}
}

// bytesValue is a flag that takes sizes with units, such as 64MiB.
type bytesValue[T int | int64] struct{ n *T }

func newBytes[T int | int64](n *T) bytesValue[T] { return bytesValue[T]{n} }

func (v bytesValue[T]) Type() string { return "size" }

func (v bytesValue[T]) String() string {
	if v.n == nil {
		return ""
	}
	return strings.ReplaceAll(humanize.IBytes(uint64(*v.n)), " ", "")
}

func (bytesValue[T]) sameValue(a, b string) bool { return parseAlike(parse.Size, a, b) }

func (v bytesValue[T]) Set(text string) error {
	n, err := parse.Size(text)
	if err != nil {
		return err
	}
	if n > 1<<50 {
		return fmt.Errorf("must be at most 1PiB")
	}
	*v.n = T(n)
	return nil
}
