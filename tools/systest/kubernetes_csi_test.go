package systest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestStorageClass replays the file system calls of csi-driver-nfs (pkg/nfs at d3b27c00)
// with the shipped StorageClass, through two clients on two nodes.
func TestStorageClass(t *testing.T) {
	testtier.FullOnly(t)
	testtier.MayRepeat(t)
	t.Parallel()
	c := startSecureCluster(t, 3, 2)
	c.writeFile(c.path(1, "cluster.yaml"), c.kubernetesExample("cluster.yaml"))
	c.must(1, "apply", "--remove-exports", "-f", c.path(1, "cluster.yaml"))
	class := decodeYAML[struct {
		Parameters map[string]string
		Options    []string `yaml:"mountOptions"`
	}](c, c.kubernetesExample("storageclass.yaml"))
	params := class.Parameters
	subDir := func(pv string) string {
		return strings.NewReplacer("${pvc.metadata.namespace}", "team", "${pv.metadata.name}", pv).Replace(params["subDir"])
	}
	// CreateVolume mounts the share like a volume, chmod included. DeleteVolume mounts it without options.
	driver := fmt.Sprintf("share=%s mode=%s options=%s on_delete=%s a=%s b=%s", params["share"], params["mountPermissions"],
		strings.Join(class.Options, ","), params["onDelete"], subDir("pvc-a"), subDir("pvc-b")) + `
		set_mode() { [ $(stat -c %04a $1) = $mode ] || chmod $mode $1; }
		publish() { mkdir -p $2; mount -t nfs -o $options $server:$share$1 $2; set_mode $2; }
		create() { publish "" /tmp/share; mkdir -p /tmp/share/$1; set_mode /tmp/share/$1; umount /tmp/share; }
		clone() { publish "" /tmp/from; publish "" /tmp/to; cp -a /tmp/from/$1/. /tmp/to/$2; umount /tmp/from /tmp/to; }
		archive() { python3 -c 'import os, sys; os.rename(*sys.argv[1:])' $1 archived-$1; }
		delete() { rm -r $1; }
		release() { mount -t nfs $server:$share /tmp/share; (cd /tmp/share; $1 $2; test ! -e $2); umount /tmp/share; }
		pod="setpriv --reuid 1000 --regid 1000 --clear-groups"
		umask 022
		`
	has := func(got, want string) {
		t.Helper()
		if !strings.Contains(strings.Join(strings.Fields(got), " "), want) {
			t.Errorf("got %q, want %q in it", got, want)
		}
	}
	node := func(i int, server string) func(string) string {
		k := c.client(i, "384M")
		c.wait(testtier.Guard, "the address to move", func() error {
			_, err := c.admin(1, "address", "move", server, fmt.Sprint("n", i))
			return err
		})
		return func(script string) string {
			t.Helper()
			return k.run(testtier.Guard, "server="+server+" "+driver+script)
		}
	}
	one, two := node(1, params["server"]), node(2, floating(1))
	pathA := params["share"] + "/" + subDir("pvc-a")

	one("create $a; create $a; create $b; publish /$a /mnt/nfs")
	has(two("publish /$a /mnt/nfs; df -BG --output=size,used,itotal /mnt/nfs"), "100G 0G 10000000")

	_, job, _ := strings.Cut(c.kubernetesExample("training-job.yaml"), "---\n")
	command := strings.Join(decodeYAML[kubeWorkload](c, job).Spec.Template.Spec.Containers[0].Command[1:], " ")
	two("install /mnt/host" + hawser + " /tmp/hawser; $pod /tmp/hawser " + strings.Replace(command, "/data", "/mnt/nfs", 1) +
		" --files 4 --depth 1 --shards 1 --shard-size 1MiB --checkpoint-size 64KiB --compute 0; rm /tmp/hawser")

	c.must(3, "quota", "set", pathA, "--size", "2MiB")
	sum := one("$pod mkdir /mnt/nfs/d; head -c 1M /dev/urandom | $pod tee /mnt/nfs/d/f | md5sum")[:32]
	has(two("$pod md5sum /mnt/nfs/d/f"), sum)
	has(two("df -k --output=size,used,avail /mnt/nfs"), "2048 1024 1024")
	has(two("$pod dd if=/dev/zero of=/mnt/nfs/big bs=1M count=2 conv=fsync 2>&1 || true"), "Disk quota exceeded")
	// A full claim does not limit another, and can be archived.
	one("clone $a $b; umount /mnt/nfs")
	has(two("publish /$b /tmp/b; $pod dd if=/dev/zero of=/tmp/b/big bs=1M count=3 conv=fsync; md5sum /tmp/b/d/f; umount /tmp/b /mnt/nfs"), sum)
	one("release $on_delete $a; release delete $b")
	has(two("publish /archived-$a /mnt/nfs; md5sum </mnt/nfs/d/f; df -k --output=size /mnt/nfs"), sum+" - 1K-blocks 2048")
	if list := c.must(3, "quota", "list"); strings.Contains(list, pathA) || strings.Contains(list, "pvc-b") {
		t.Errorf("released claims still have quotas:\n%s", list)
	}
	c.must(3, "check")
}
