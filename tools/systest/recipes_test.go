package systest

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// recipeLimit bounds one step of a recipe. A guest installs and imports packages slowly.
const recipeLimit = 15 * time.Minute

// recipeInput returns the path under which a guest sees a file of this machine.
func recipeInput(t *testing.T, path string) string {
	t.Helper()
	absolute, err := filepath.Abs(path)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(absolute); err != nil {
		testtier.Missing(t, absolute+" (`make test-full` installs it)")
	}
	return "/mnt/host" + absolute
}

// TestRecipeForReadAhead measures what a client's read-ahead gains and costs. It then starts udev on the
// client, and checks that the manual's rule gives new mounts the promised value.
func TestRecipeForReadAhead(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	udevadm := recipeInput(t, "../../bin/unpacked/udev/usr/bin/udevadm")
	c := startCluster(t, 1, 1)
	c.must(1, "export", "set", "/", "*(rw,no_root_squash,insecure)")
	k := c.client(1, "512M")
	server := c.lab.HostAddr(1)
	shell := selfServiceShell + "server=" + server + `
		ahead() { udevadm settle; cat /sys/class/bdi/$(mountpoint -d $1)/read_ahead_kb; }
		gets() { mount -t nfs -o $1 $server:/main /mnt/nfs; is $(ahead /mnt/nfs) $2; umount /mnt/nfs; }
	`
	run := func(script string) { k.run(recipeLimit, "# "+firstLine(script)+shell+script) }
	run("mount -t nfs4 $server:/main /mnt/nfs; mkdir /mnt/nfs/datasets; yes | head -c 32M >/mnt/nfs/model; umount /mnt/nfs")
	checkRoundTrips(t, k, server)

	run(writableEtc + `
		mkdir -p /tmp/bin /etc/udev/rules.d /mnt/random
		for name in udevadm systemd-udevd; do ln -s ` + udevadm + ` /tmp/bin/$name; done
		systemd-udevd --daemon
		gets vers=4.2 128`)
	setUp := manualBlock(t, "nfs.md", "udevadm control")
	manualBlock(t, "../README.md", setUp)
	manualBlock(t, "install.md", setUp)
	const private = `unshare --mount sh -ec "mount -t nfs4 $server:/main /mnt/nfs; udevadm settle; cat /sys/class/bdi/0:*/read_ahead_kb"`

	// The rule must work beside that of nfsrahead and alone, and must not lower a larger value.
	run(setUp + `
		gets vers=4.2 4096
		is $(` + private + `) 4096
		ln -s /dev/null /etc/udev/rules.d/99-nfs.rules; udevadm control --reload
		gets vers=3,nolock,port=2049,mountport=2049,tcp 4096
		tc qdisc add dev vec0 root netem delay 400ms; gets vers=4.2 4096; tc qdisc del dev vec0 root
		echo 'SUBSYSTEM=="bdi", ATTR{read_ahead_kb}="15360"' >/etc/udev/rules.d/10-old.rules; udevadm control --reload
		gets vers=4.2 15360
		rm /etc/udev/rules.d/10-old.rules; udevadm control --reload`)

	random := strings.NewReplacer("ADDRESS", server, "/random", "/mnt/random").Replace(manualBlock(t, "nfs.md", "nosharecache"))
	run("mount -t nfs4 -o ro $server:/main /mnt/nfs\n" + random + `is "$(ahead /mnt/nfs) $(ahead /mnt/random)" "4096 128"`)
}

// checkRoundTrips logs the counts for docs/performance.md, and checks the advice that rests on it.
func checkRoundTrips(t *testing.T, k *client, server string) {
	trips := map[int]int{}
	for _, kb := range []int{128, 4096, 16384} {
		out := k.run(recipeLimit, fmt.Sprintf("/usr/bin/python3 %s %s %d", recipeInput(t, "testdata/roundtrips.py"), server, kb))
		var got struct{ Mapped, Page, Advised, Pread struct{ Trips, KB int } }
		if err := json.Unmarshal([]byte(out), &got); err != nil {
			t.Fatalf("%v:\n%s", err, out)
		}
		t.Logf("read-ahead of %d KiB: %+v", kb, got)
		if got.Page.KB != kb {
			t.Errorf("a random page fetched %d KiB, want %d", got.Page.KB, kb)
		}
		if got.Advised.KB != 4 || got.Pread.KB != 4 {
			t.Errorf("MADV_RANDOM fetched %d KiB and pread %d, want 4 each", got.Advised.KB, got.Pread.KB)
		}
		trips[kb] = got.Mapped.Trips
	}
	if 4*trips[4096] >= trips[128] {
		t.Errorf("got the round trips %v, want under a quarter with the advised read-ahead", trips)
	}
}

// A pythonUser is an ordinary user on one client, whose home directory is on the cluster.
type pythonUser struct {
	t   *testing.T
	k   *client
	env string // the name of the environment in $env
}

// pythonShell sets up the user's shell for working offline.
const pythonShell = selfServiceShell + `
	export HOME=/mnt/nfs/ana PATH=/tmp/python:/usr/bin:/bin OMP_NUM_THREADS=1
	export MAMBA_OFFLINE=true CONDA_PKGS_DIRS=$HOME/pkgs,/tmp/python/pkgs HF_HUB_OFFLINE=1 HF_DATASETS_DISABLE_PROGRESS_BARS=1
	export PIP_CONFIG_FILE=/dev/null PIP_NO_INDEX=1 PIP_FIND_LINKS=$HOME
	calls() { awk -v op="^($1):" '$1 ~ op { n += $2 } END { print n }' /proc/self/mountstats; }
	cd
`

func (u pythonUser) run(script string) string {
	u.t.Helper()
	out, err := u.k.try(recipeLimit, fmt.Sprintf(
		"# %s\ncat >/tmp/recipe <<'RECIPE'\n%senv=~/envs/%s\n%s\nRECIPE\nsetpriv --reuid 1001 --regid 1001 --clear-groups sh -eu /tmp/recipe",
		firstLine(script), pythonShell, u.env, script))
	if err != nil {
		u.t.Fatal(err)
	}
	return out
}

// block returns the code block of docs/training.md that contains some words.
func (u pythonUser) block(words string) string { return manualBlock(u.t, "training.md", words) }

func (u pythonUser) seal() {
	u.t.Helper()
	if out := u.run(u.block("compileall")); !strings.Contains(out, "seal sealed") {
		u.t.Fatalf("the environment is not sealed:\n%s", out)
	}
}

// warmStart imports modules three times on a new mount, and counts the NFS calls of the last start.
func (u pythonUser) warmStart(options, modules string) (calls, opens int) {
	u.t.Helper()
	u.k.run(recipeLimit, "source=$(findmnt -no SOURCE /mnt/nfs); umount /mnt/nfs; mount -t nfs4 -o "+options+" $source /mnt/nfs")
	out := u.run(`start() { $env/bin/python -c 'import ` + modules + `'; }
		start; start
		all=$(calls '[A-Z_]+') opens=$(calls 'OPEN|OPEN_NOATTR')
		start
		echo $(($(calls '[A-Z_]+') - all)) $(($(calls 'OPEN|OPEN_NOATTR') - opens))`)
	if _, err := fmt.Sscan(out, &calls, &opens); err != nil {
		u.t.Fatalf("%v:\n%s", err, out)
	}
	return calls, opens
}

// TestRecipesForPython runs the recipes of docs/training.md as an ordinary user. One client prepares the environments and the
// dataset, and a client of another node uses them.
func TestRecipesForPython(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	programs := filepath.Dir(recipeInput(t, "../../bin/python/packages.txt"))
	c := startClusterOf(t, 3, 2, strings.NewReplacer("lease: 15s", "", "level: debug", "").Replace(nodeConfig))
	c.must(1, "export", "set", "/", "*(rw,no_root_squash,self_service)")
	clients := []*client{c.client(1, "1G"), c.client(2, "1G")}
	for i, k := range clients {
		k.run(testtier.Guard, fmt.Sprintf(`mkdir /tmp/python; mount --bind %s /tmp/python
			mount -t nfs4 %s:/main /mnt/nfs; install -d -o 1001 -g 1001 /mnt/nfs/ana`, programs, c.lab.HostAddr(i+1)))
	}
	check := func(name string, recipe func(t *testing.T, owner, job pythonUser)) {
		t.Run(name, func(t *testing.T) {
			recipe(t, pythonUser{t: t, k: clients[0], env: name}, pythonUser{t: t, k: clients[1], env: name})
		})
	}
	check("conda", checkConda)
	check("venv", checkVenv)
	check("datasets", checkHuggingFace)
}

// checkWarmStart seals an environment, and logs the counts for docs/performance.md.
func checkWarmStart(t *testing.T, owner, job pythonUser, modules string) {
	before, opensBefore := job.warmStart("vers=4.2", modules)
	owner.seal()
	positive, _ := job.warmStart("vers=4.2,lookupcache=positive", modules)
	after, opensAfter := job.warmStart("vers=4.2", modules)
	t.Logf("calls of a warm start: %d (%d OPENs); sealed %d (%d OPENs); sealed with lookupcache=positive %d", before, opensBefore, after, opensAfter, positive)
	// The other calls depend on when cached attributes expire.
	if 10*opensAfter >= opensBefore {
		t.Errorf("the seal reduced the OPENs from %d to %d, want under a tenth", opensBefore, opensAfter)
	}
}

// checkConda puts one package into a cache on the mount, so that micromamba can link its files.
// A seal must fail without --copy, and succeed with it.
func checkConda(t *testing.T, owner, job pythonUser) {
	create := owner.block("micromamba")
	owner.run(`mkdir pkgs; (cd /tmp/python/pkgs; cp -r --parents $(find . -maxdepth 5 -name 'libzlib-*' -prune) ~/pkgs)
		grep -E '^@|/libzlib-' /tmp/python/packages.txt >packages.txt; env=~/envs/linked
		` + strings.Replace(create, "--copy", "", 1) + owner.block("compileall") + `
		is "$(field $env/.hawser/status seal) $(field $env/.hawser/status blocker)" "failed link"`)
	owner.run("cp /tmp/python/packages.txt .\n" + create)
	checkWarmStart(t, owner, job, "asyncio, email.mime.text, json, logging.handlers, http.server, unittest.mock")
	// Nothing has imported this module yet, so its bytecode must come from the recipe.
	job.run(`$env/bin/python -v -c 'import mailbox' 2>&1 | grep 'code object from.*mailbox.*pyc'`)
}

// requireVersion writes a wheel of the module sample, and a requirements.txt that names it.
func requireVersion(version int) string {
	return fmt.Sprintf(`(cd $(mktemp -d); info=sample-%[1]d.dist-info; mkdir $info; touch $info/RECORD
		echo 'print(%[1]d)' >sample.py
		printf 'Metadata-Version: 2.1\nName: sample\nVersion: %[1]d\n' >$info/METADATA
		printf 'Wheel-Version: 1.0\nRoot-Is-Purelib: true\n' >$info/WHEEL
		python3 -m zipfile -c ~/sample-%[1]d-py3-none-any.whl *)
		echo sample==%[1]d >requirements.txt
	`, version)
}

// checkVenv also updates the environment while the other client has delegations of its files, and then deletes it.
func checkVenv(t *testing.T, owner, job pythonUser) {
	owner.run(requireVersion(1) + owner.block("-m venv"))
	checkWarmStart(t, owner, job, "pip._vendor.requests")
	job.run(`is $($env/bin/python -m sample) 1`)
	owner.run(requireVersion(2) + owner.block("rmdir") + "$env/bin/pip install -r requirements.txt")
	owner.seal()
	job.run(`until [ "$($env/bin/python -m sample)" = 2 ]; do sleep 5; done`)
	owner.run(owner.block("rmdir") + "rm -r $env")
}

const writeCorpus = `
import pyarrow, pyarrow.parquet
for i in range(4):
    rows = [f"{n:01000}" for n in range(i * 1000, (i + 1) * 1000)]
    pyarrow.parquet.write_table(pyarrow.table({"text": rows}), f"corpus/{i}.parquet")
`

const checkRows = `
assert set(data["length"]) == {1000}
for rows in data, stream:
    numbers = [int(row["text"]) for row in rows]
    assert numbers != sorted(numbers) == list(range(4000))
`

const checkSealedCache = `
import pathlib, time
os.mkdir("huggingface/.hawser/seal")
while "seal sealed" not in pathlib.Path("huggingface/.hawser/status").read_text():
    time.sleep(1)
for call in (lambda: data.shuffle(seed=2), lambda: data.map(lambda row: {"more": 1}),
             lambda: load_dataset("parquet", data_files=os.path.expanduser("~/corpus/*.parquet"))):
    try:
        call()
    except OSError as error:
        assert "Read-only file system" in str(error), error
    else:
        raise AssertionError("a call works with a sealed cache")
`

// checkHuggingFace checks that the second client reads every row without computing any file of the cache again,
// and that a sealed cache fails as the manual says.
func checkHuggingFace(t *testing.T, owner, job pythonUser) {
	python := func(code string) string { return "/tmp/python/env/bin/python - <<'CODE'\n" + code + "CODE\n" }
	const listCache = `find huggingface -name '*.arrow' -printf '%i %s %f\n' | sort`
	seal, export, _ := strings.Cut(owner.block("HF_HOME"), "\n")
	load := owner.block("data.map")
	owner.run("mkdir corpus; " + python(writeCorpus) + seal + "\nuntil grep '^seal sealed' corpus/.hawser/status; do sleep 1; done")
	counted := func(code string) string {
		return export + "all=$(calls '[A-Z_]+') writes=$(calls WRITE)\n" + python(code) +
			`echo $(($(calls '[A-Z_]+') - all)) calls, $(($(calls WRITE) - writes)) WRITEs`
	}
	t.Log("the first client:", owner.run(counted(load)))
	prepared := owner.run(listCache)
	if strings.Count(prepared, "\n") != 3 {
		t.Errorf("want a file each from load_dataset, map and shuffle, got:\n%s", prepared)
	}
	t.Log("the second client:", job.run(counted(load)))
	job.run(export + python(load+job.block("streaming")+checkRows+checkSealedCache))
	if used := job.run(listCache); used != prepared {
		t.Errorf("the second client changed the cache from\n%sto\n%s", prepared, used)
	}
}
