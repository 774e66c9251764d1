package cli

import (
	"strings"

	"github.com/spf13/cobra"
)

// examplesFor returns the examples of cmd and its subcommands.
func examplesFor(cmd *cobra.Command) string {
	var lines []string
	for _, e := range examples {
		if strings.HasPrefix(e+" ", cmd.CommandPath()+" ") {
			lines = append(lines, "  "+e)
		}
	}
	return strings.Join(lines, "\n")
}

var examples = []string{
	"hawser address add 10.0.0.50/24 --home n1",
	"hawser address list",
	"hawser address move 10.0.0.50 n2",
	"hawser address drain n2",
	"hawser address undrain n2",
	"hawser address remove 10.0.0.50",
	"hawser bench nfs 10.0.0.1/main/scratch",
	"hawser bench nfs 10.0.0.1/main --compare 10.0.0.9/export --workloads create,stat,unlink --jobs 16",
	"hawser bench train /mnt/main/scratch",
	"hawser bench train /mnt/main/synthetic --prepare --workloads files --files 20000",
	"hawser bench train /mnt/main/synthetic --compute 0 --direct",
	"hawser check --data",
	"hawser check --offline n1.yaml n2.yaml n3.yaml",
	"hawser class get /main/datasets",
	"hawser class set /main/scratch consistency=relaxed copies=2",
	"hawser class set /main/archive ec=4+2 disk=hdd --convert",
	"hawser class conversions",
	"hawser class cancel /main/archive",
	"hawser cluster confirm-time",
	"hawser cluster init --secure --name lab",
	"hawser cluster join 10.0.0.1:7420 --token-file token",
	"hawser cluster status",
	"hawser cluster restart",
	"hawser cluster restart --resume",
	"hawser cluster stop",
	"hawser cluster recover --dry-run /etc/hawser/hawser.yaml",
	"hawser completion bash",
	"hawser completion fish",
	"hawser completion powershell",
	"hawser completion zsh",
	"hawser config check hawser.yaml",
	"hawser config check --reload",
	"hawser config show hawser.yaml",
	"hawser config defaults",
	"hawser conformance 10.0.0.1/main/scratch",
	"hawser conformance 10.0.0.9/export --minor 0 --run '^lock/'",
	"hawser data export --to /mnt/rescue /etc/hawser/hawser.yaml",
	"hawser data export --to /mnt/rescue --data-dir /var/lib/hawser --disk /disk1 --volume main",
	"hawser data serve n1.yaml n2.yaml n3.yaml",
	"hawser data serve --data-dir /var/lib/hawser --disk /disk1 --volume main",
	"hawser dataset pack ./images /mnt/main/datasets/images --shard-size 512MiB",
	"hawser dataset pack ./images /mnt/main/datasets/images --format erofs",
	"hawser dataset mount /mnt/main/datasets/images /images",
	"hawser dataset warm /main/imagenet --pin",
	"hawser dataset warm /main/imagenet --node n1,n2 --ttl 12h",
	"hawser dataset unpin /main/imagenet",
	"hawser dev",
	"hawser dev --nodes 5 --dir five-nodes --port 13049",
	"hawser dev --pools 2 --dir two-pools --port 14049",
	"hawser disk list",
	"hawser disk add /disk3",
	"hawser disk replace 4 /disk3",
	"hawser disk drain 4",
	"hawser disk undrain 4",
	"hawser disk remove 4",
	"hawser file /main/datasets/train.bin --verify",
	"hawser health",
	"hawser health -o json",
	"hawser node list",
	"hawser node add 10.0.0.1:7420",
	"hawser node replace 10.0.0.1:7420",
	"hawser node maintenance n2 --for 2h",
	"hawser node maintenance cancel n2",
	"hawser node drain n2",
	"hawser node undrain n2",
	"hawser node remove n2",
	"hawser rebalance --dry-run",
	"hawser rebalance cancel",
	"hawser repair status",
	"hawser safe-to-stop n2",
	"hawser scrub /main/datasets",
	"hawser scrub --node n2",
	"hawser scrub status",
	"hawser server --config /etc/hawser/hawser.yaml",
	"hawser status",
	"hawser status -o json",
	"hawser upgrade status",
	"hawser upgrade finish",
	"hawser version",
	"hawser volume create scratch --consistency relaxed --copies 2",
	"hawser volume create laion --pool training",
	"hawser volume list",
	"hawser volume show main",
	"hawser volume move scratch --pool b",
	"hawser volume move cancel scratch",
	"hawser volume delete scratch",
	"hawser volume undelete scratch --as scratch-old",
}
