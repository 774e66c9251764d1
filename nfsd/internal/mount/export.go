package mount

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// export lists the caller's exports, each with the rule that matches. "/" is listed as its
// volumes, which automounters then mount separately. An export that awaits a name lookup
// is omitted if partial is set, and otherwise causes EAGAIN.
func (s *server) export(r *vfs.Request, call *oncrpc.Call, partial bool, reply *xdr.Encoder) error {
	peer, _ := netip.ParseAddrPort(call.Conn.RemoteAddr().String()) // an invalid address matches only "*"
	rules := map[string]*exports.Rule{}
	access := s.Exports.Client(peer.Addr()).Access()
	for _, g := range access.Grants {
		if g.Rule == nil && !partial {
			return cluster.EAGAIN
		}
		rules[g.Export.Path] = g.Rule
	}
	if all := rules["/"]; all != nil {
		delete(rules, "/")
		_, err := s.FS.ReadDir(r, vfs.Root, 0, false, func(d *vfs.Dirent) bool {
			if _, own := rules["/"+d.Name]; !own && slices.Contains(access.Table.Outer(d.File.Volume), exports.Root) {
				rules["/"+d.Name] = all
			}
			return true
		})
		if err != nil {
			return err
		}
	}
	for _, path := range slices.Sorted(maps.Keys(rules)) {
		rule := rules[path]
		if rule == nil || len(path) > maxPath { // a longer path would make clients reject the list
			continue
		}
		reply.Bool(true)
		reply.String(path)
		reply.Bool(true)
		reply.String(rule.Client[:min(len(rule.Client), maxName)])
		reply.Bool(false)
	}
	reply.Bool(false)
	return nil
}
