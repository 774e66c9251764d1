package systest

import (
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// selfServiceShell defines as UID SCRIPT, is GOT WANT, refused TEXT UID SCRIPT, and field FILE KEY, which reads
// byte by byte. reads counts the READs of the client.
const selfServiceShell = `
	as() { setpriv --reuid $1 --regid $1 --clear-groups sh -ec "$2"; }
	is() { [ "$1" = "$2" ] || { echo "got '$1', want '$2'"; exit 1; }; }
	refused() { if out=$(as $2 "$3" 2>&1); then echo "$3: allowed"; exit 1; fi; case $out in *"$1"*) ;; *) echo "$3: $out"; exit 1 ;; esac; }
	field() { while read -r key value; do [ $key != $2 ] || echo $value; done <$1; }
	reads() { awk '$1 == "READ:" || $1 == "READ_PLUS:" { n += $2 } END { print n }' /proc/self/mountstats; }
	PATH=/tmp/bin:$PATH
`

// firstRecipe returns the first block of commands of docs/training.md.
func firstRecipe(t *testing.T) string {
	_, rest, _ := strings.Cut(readManual(t, "training.md"), "\n\n    ")
	recipe, _, _ := strings.Cut(rest, "\n\n")
	return strings.ReplaceAll(recipe, "/mnt/", "/mnt/nfs/main/")
}

// checkSelfService runs the first recipe of docs/training.md as a user without a token on the writer, whose
// mount is NFSv4.2. The reader, on another node, then checks with each NFS version that reports are never cached,
// that each costs one READ and does not break the READs that follow, that refusals reach the shell, and that the
// commands work. Both clients have the root mounted on /mnt/nfs.
func checkSelfService(t *testing.T, c *testCluster, writer, reader *client) {
	c.must(1, "export", "set", "/", "*(rw,no_root_squash,insecure,self_service)")
	for _, k := range []*client{writer, reader} {
		k.run(testtier.Guard, "mkdir -m 755 /tmp/bin; touch /tmp/bin/hawser; mount --bind /mnt/host"+hawser+" /tmp/bin/hawser")
	}
	writer.run(testtier.Guard, selfServiceShell+`
		chmod 777 /mnt/nfs/main; mkdir -m 755 /tmp/images; echo pixels >/tmp/images/1.jpg; cd /tmp
		as 1001 '`+firstRecipe(t)+`'
		cd /mnt/nfs/main
		refused Read-only 1001 'touch datasets/images/new'
		refused 'only its owner' 1002 'hawser dataset unseal datasets/images'
		as 1001 'cp datasets/.hawser/status copy; cat datasets/.hawser/usage >catted'
		is "$(field copy readahead) $(field catted files)" "16MiB $(find datasets | wc -l)"`)
	if out := c.must(3, "dataset", "status", "/main/datasets/images"); !strings.Contains(out, "sealed by user 1001") {
		t.Errorf("the administrator sees %q", out)
	}
	out := c.must(1, "audit")
	if !strings.Contains(out, "1001 at ") || !strings.Contains(out, "self-service seal: path=/main/datasets/images") {
		t.Errorf("the audit log has %q", out)
	}

	reader.run(testtier.Guard, selfServiceShell+`
		cd /mnt/nfs/main; refused Read-only 1001 'mkdir checkpoints/.hawser/seal'
		as 1002 'hawser dataset warm datasets/images' | grep "loaded $(find datasets/images -type f | wc -l) files"
		as 1002 'hawser dataset status datasets/images' | grep 'images: sealed'
		as 1002 'hawser du datasets' | grep "directories: $(find datasets | wc -l)"
		cd /; umount /mnt/nfs`)
	for _, version := range []string{"3,nolock", "4.0", "4.1"} {
		dir := "v" + version[:1] + version[len(version)-1:]
		enter := selfServiceShell + "cd /mnt/nfs/main; d=" + dir + "\n"
		reader.run(testtier.Guard, strings.Replace(c.mountCommand(2, "actimeo=600,vers="+version), "nfs4", "nfs", 1)+enter+`
			as 1001 "mkdir -p $d/sub; mkdir -p $d/.hawser/consistency=relaxed $d/.hawser/consistency=relaxed"
			is "$(field $d/.hawser/usage files) $(field $d/.hawser/status consistency) $(ls -A $d)" "2 relaxed sub"
			refused 'not permitted' 1001 "mkdir $d/.hawser/copies=1"
			refused 'not permitted' 1002 "mkdir $d/.hawser/seal"`)
		writer.run(testtier.Guard, enter+`as 1001 "echo data >$d/sub/f"`)
		reader.run(testtier.Guard, enter+`
			is "$(field $d/.hawser/usage files) $(field $d/.hawser/usage bytes)" "3 5"
			before=$(reads); field $d/.hawser/status seal; is $(($(reads) - before)) 1
			cat shards/*.tar >/dev/null
			as 1001 "hawser dataset seal $d"`)
		writer.run(testtier.Guard, enter+`
			refused Read-only 1001 "echo >>$d/sub/f"
			as 1001 "hawser dataset unseal $d; echo >>$d/sub/f"`)
		reader.run(testtier.Guard, enter+`
			as 1001 "mkdir $d/.hawser/seal; rmdir $d/.hawser/seal"
			cd /; umount /mnt/nfs`)
	}
}
