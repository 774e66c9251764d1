package cli

import (
	"fmt"
	"io"
	"log"
	"net"
	"strings"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/offline"
	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/rescue"
)

// A serveReport announces that `data serve` is ready.
type serveReport struct {
	Address string   `json:"address"`
	Volumes []string `json:"volumes"`
	Mount   string   `json:"mount"`
}

func dataServe() *cobra.Command {
	var req offline.OpenRequest
	cmd := &cobra.Command{
		Use: "serve [CONFIG...]", Short: "Serve the files of stopped nodes read-only over NFSv3",
		Long: "Mount a stopped cluster to copy selected files. Name the nodes as for `hawser data export`.\n" +
			"The command prints a mount line and runs until interrupted; the nodes cannot start meanwhile.\n" +
			"Reading missing or corrupt data fails with an I/O error.\n\n" +
			"You and root can read every file, and other users none. With a --listen address on the network,\n" +
			"so can root on every host that reaches it.",
	}
	listen := cmd.Flags().String("listen", "127.0.0.1:20490", "TCP address for NFS and MOUNT")
	cmd.Flags().StringVar(&req.Volume, "volume", "", "volume name or ID (default: all)")
	cmd.Flags().StringVar(&req.Scratch, "scratch", "", "directory for a temporary copy of the metadata (default: the first data directory)")
	addConfigs := stoppedNodeFlags(cmd, &req.Data, &req.Disks, &req.Spare.Directories)
	spareSecretFlags(cmd, &req.Spare)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := addConfigs(args); err != nil {
			return err
		}
		// net.Listen would take an empty value to mean every interface.
		if _, _, err := net.SplitHostPort(*listen); err != nil {
			return fmt.Errorf("invalid --listen %q: use HOST:PORT", *listen)
		}
		ln, err := net.Listen("tcp", *listen)
		if err != nil {
			return fmt.Errorf("%w: choose another address with --listen", err)
		}
		defer ln.Close()
		addr := ln.Addr().(*net.TCPAddr)
		stderr := log.New(cmd.ErrOrStderr(), "", 0)
		if !addr.IP.IsLoopback() {
			stderr.Printf("warning: root on any host that reaches %s can read every file", addr)
		}
		missing := func(line string) { stderr.Println("missing:", line) }
		progress := func(line string) { stderr.Println(line) }
		return offline.WithVolumes(cmd.Context(), req, missing, progress, func(volumes []*offline.Volume) error {
			r := serveReport{Address: addr.String(), Mount: rescueMountCommand(addr)}
			for _, v := range volumes {
				r.Volumes = append(r.Volumes, v.Name)
			}
			err := printResult(cmd, r, func(w io.Writer) {
				fmt.Fprintf(w, "Serving %s read-only on %s. Mount with:\n\n    %s\n\nTo stop, unmount and press Ctrl-C.\n",
					strings.Join(r.Volumes, ", "), r.Address, r.Mount)
			})
			if err != nil {
				return err
			}
			return rescue.Serve(cmd.Context(), ln, volumes, missing)
		})
	}
	return withJSON(cmd)
}

// rescueMountCommand returns a mount command that needs no portmapper or lock manager.
func rescueMountCommand(addr *net.TCPAddr) string {
	host, proto := addr.IP.String(), "tcp"
	if addr.IP.IsUnspecified() {
		host = "127.0.0.1"
	} else if addr.IP.To4() == nil {
		host, proto = "["+addr.AddrPort().Addr().String()+"]", "tcp6"
	}
	return fmt.Sprintf("mount -t nfs -o vers=3,proto=%s,port=%d,mountport=%[2]d,ro,soft,nolock,nosuid,nodev %s:/ /mnt", proto, addr.Port, host)
}
