package faulttest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"path"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// dataServerTimeout is how long the pNFS client waits for a data server. It is shorter than a
// failover, so that the original of a repeated WRITE is often still in flight.
const dataServerTimeout = 500 * time.Millisecond

// A stripedWriter is one life of a pNFS client, which appends to a ledger through data servers. If
// one fails, it repeats the WRITE at the node that it has mounted and returns the layout, as Linux
// does. The original must not take effect after that. Faults seldom delay an original for long enough,
// so the client also holds some back itself.
type stripedWriter struct {
	*life
	ledger      *ledger
	file        *client.File
	dataServers map[netip.AddrPort]*client.Client
	wrote       func()    // through a data server
	delayed     *original // is sent after the next LAYOUTGET; may be nil
}

// An original is the WRITE of an entry to a data server, which the client has repeated elsewhere.
type original struct {
	lay   layout
	entry int
}

// A layout is a pNFS file layout (RFC 8881 §13.3).
type layout struct {
	state   client.Stateid
	fh      client.FH
	servers []netip.AddrPort
}

// startStripedWriter exports a new directory in parent, which has the given path, with pNFS, and starts its client.
func (w *workload) startStripedWriter(nfs *client.Client, parent client.FH, parentPath string) {
	if len(w.c.floating) < 2 {
		return // a layout needs two data servers
	}
	const name = "striped"
	w.mkdir(nfs, parent, name)
	export := api.Export{Path: path.Join(parentPath, name), Clients: []string{"*(rw,no_root_squash,insecure,pnfs)"}}
	admin := w.c.inPool(w.c.pool)[0].node.Backend()
	w.c.must(errOf(admin.ChangeExports(w.c.ctx(), api.ExportRequest{Action: api.ExportSet, Exports: []api.Export{export}})))
	dir, err := nfs.Walk(w.c.ctx(), export.Path)
	w.c.must(err)
	l := w.newLedger("the striped ledger", w.create(nfs, dir, "ledger", 0), 12<<10)
	wrote := w.duties.expect("written through a pNFS data server")
	m := w.newSpecialist("pNFS writer", w.c.floating[w.c.rng.IntN(len(w.c.floating))], nil)
	m.wake = w.race.join()
	w.run(m, func(ctx context.Context) {
		m.live(ctx, func(life *life) error {
			s := &stripedWriter{life: life, ledger: l, dataServers: map[netip.AddrPort]*client.Client{}, wrote: wrote}
			return s.work()
		})
	})
}

func (s *stripedWriter) work() error {
	defer func() {
		for _, ds := range s.dataServers {
			_ = ds.Abort() // never fails
		}
	}()
	err := s.do("OPEN of "+s.ledger.name, func(ctx context.Context) (err error) {
		s.file, _, err = s.nfs.OpenFH(ctx, s.ledger.fh, proto.ShareAccessBoth)
		return err
	})
	for err == nil {
		err = s.useLayout()
	}
	return err
}

// useLayout gets a layout, and appends to the ledger until a data server fails.
func (s *stripedWriter) useLayout() error {
	var lay layout
	err := s.do("LAYOUTGET", func(ctx context.Context) (err error) {
		lay, err = calls4{s.nfs}.getLayout(ctx, s.file)
		return err
	})
	if err == nil {
		err = s.deliverOriginal()
	}
	for direct := true; err == nil && direct; {
		s.rest(s.ctx, time.Second)
		direct, err = s.appendEntry(lay, s.rng.IntN(5) > 0)
	}
	if err != nil {
		return err
	}
	// The next entry replaces the end mark, which the original would bring back.
	next, _ := s.ledger.bounds()
	s.delayed = &original{lay, next - 1}
	_, err = s.appendEntry(lay, false)
	if err == nil && s.rng.IntN(4) > 0 {
		err = s.deliverOriginal()
	}
	if err != nil {
		return err
	}
	return s.do("LAYOUTRETURN", func(ctx context.Context) error { return calls4{s.nfs}.returnLayout(ctx, s.file, lay) })
}

// deliverOriginal lets the delayed WRITE, if there is one, reach a data server. The audit of the ledger judges the result.
func (s *stripedWriter) deliverOriginal() error {
	o := s.delayed
	if o == nil {
		return nil
	}
	s.delayed = nil
	return s.do("a delayed WRITE to a data server", func(ctx context.Context) error {
		_ = s.writeDirectly(ctx, o.lay, o.entry)
		return calls4{s.nfs}.renew(ctx)
	})
}

// appendEntry writes the next entry, and reports whether a data server has done that. Without
// tryDirectly, the WRITE goes only to the mounted node.
func (s *stripedWriter) appendEntry(lay layout, tryDirectly bool) (direct bool, err error) {
	l := s.ledger
	n, _ := l.bounds()
	l.issue(n + 1)
	err = s.do(fmt.Sprintf("step %d of %s", n, l.name), func(ctx context.Context) error {
		direct = tryDirectly && s.writeDirectly(ctx, lay, n) == nil
		if direct {
			s.wrote()
			return calls4{s.nfs}.renew(ctx)
		}
		return errOf(s.calls.write(ctx, target{l.fh, s.file.Stateid()}, l.offset(n), l.entry(n), proto.FileSync))
	})
	if err != nil {
		l.doubt(n)
		return false, err
	}
	l.learn(n + 1)
	return direct, nil
}

// writeDirectly sends the n-th entry to a data server. Any of them can write any range, and choosing
// one at random uses all of them with little data.
func (s *stripedWriter) writeDirectly(ctx context.Context, lay layout, n int) (err error) {
	server := lay.servers[s.rng.IntN(len(lay.servers))]
	ctx, cancel := context.WithTimeout(ctx, dataServerTimeout)
	defer cancel()
	ds := s.dataServers[server]
	if server == s.server() {
		ds = s.nfs
	}
	if ds == nil {
		options := s.options()
		options.Dial = s.w.c.clients.Dial
		ds, err = client.Dial(ctx, server.String(), options)
		if err != nil {
			return err
		}
		s.dataServers[server] = ds
	}
	file := target{lay.fh, client.Stateid{Other: s.file.Stateid().Other}} // RFC 8881 §13.9.1 asks for seqid 0
	_, before, _ := ds.Stats()
	_, err = calls4{ds}.write(ctx, file, s.ledger.offset(n), s.ledger.entry(n), proto.FileSync)
	if _, after, _ := ds.Stats(); after != before {
		return errors.New("the WRITE was repeated in a new session")
	}
	if err != nil && ds != s.nfs {
		ds.Drop(0)
	}
	return err
}

// getLayout gets a layout for writing (RFC 8881 §18.43), and the addresses of its device.
func (c calls4) getLayout(ctx context.Context, f *client.File) (lay layout, err error) {
	ops := client.NewCompound().PutFH(f.FH()).Cached(true)
	e := ops.Op(proto.OpLayoutget)
	e.Bool(false) // no signal when layouts become available
	e.Uint32(proto.LayoutFiles)
	e.Uint32(proto.LayoutIOModeRW)
	e.Uint64(0)
	e.Uint64(math.MaxUint64)
	e.Uint64(0) // the least length
	client.PutStateid(e, f.Stateid())
	e.Uint32(4096)
	var device []byte
	err = c.exchange(ctx, ops, func(r *client.Results) error {
		d, err := r.OK(proto.OpPutfh, proto.OpLayoutget)
		if err != nil {
			return err
		}
		d.Bool() // return on close
		lay.state = client.GetStateid(d)
		d.Skip(4 + 8 + 8 + 4 + 4) // the number of layouts, and the range, mode and type of the first
		body := xdr.NewDecoder(d.Opaque(4096))
		device = bytes.Clone(body.FixedOpaque(proto.DeviceIDSize))
		body.Skip(4 + 4 + 8 + 4) // the striping, and the number of handles
		lay.fh = bytes.Clone(body.Opaque(proto.FHSize))
		return body.Err()
	})
	if err == nil {
		lay.servers, err = c.getDevice(ctx, device)
	}
	return lay, err
}

// getDevice returns the data servers of a device (RFC 8881 §18.40).
func (c calls4) getDevice(ctx context.Context, id []byte) (servers []netip.AddrPort, err error) {
	const maxSize = 32 << 10
	ops := client.NewCompound()
	e := ops.Op(proto.OpGetdeviceinfo)
	e.FixedOpaque(id)
	e.Uint32(proto.LayoutFiles)
	e.Uint32(maxSize)
	e.Uint32(0) // no notifications
	err = c.exchange(ctx, ops, func(r *client.Results) error {
		d, err := r.OK(proto.OpGetdeviceinfo)
		if err != nil {
			return err
		}
		d.Uint32() // the layout type
		body := xdr.NewDecoder(d.Opaque(maxSize))
		body.Skip(4 * int(body.Uint32())) // the stripes
		for range body.Uint32() {
			body.Uint32()   // one address
			body.Opaque(16) // its netid
			var ip [4]byte
			var high, low uint16
			_, err = fmt.Sscanf(body.String(64), "%d.%d.%d.%d.%d.%d", &ip[0], &ip[1], &ip[2], &ip[3], &high, &low)
			if err != nil {
				return err
			}
			servers = append(servers, netip.AddrPortFrom(netip.AddrFrom4(ip), high<<8|low))
		}
		return body.Err()
	})
	return servers, err
}

// returnLayout returns a whole layout (RFC 8881 §18.44).
func (c calls4) returnLayout(ctx context.Context, f *client.File, lay layout) error {
	ops := client.NewCompound().PutFH(f.FH()).Cached(true)
	e := ops.Op(proto.OpLayoutreturn)
	e.Bool(false) // not a reclaim
	e.Uint32(proto.LayoutFiles)
	e.Uint32(proto.LayoutIOModeAny)
	e.Uint32(proto.LayoutReturnFile)
	e.Uint64(0)
	e.Uint64(math.MaxUint64)
	client.PutStateid(e, lay.state)
	e.Opaque(nil)
	return c.exchange(ctx, ops, (*client.Results).Err)
}
