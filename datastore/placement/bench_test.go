package placement

import (
	"context"
	"fmt"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/segment"
)

// A fleet is six nodes over loopback, each with a store on a disk, and a front-end
// on the first one.
type fleet struct {
	addr []string // by store, from 1 on
	sets []SetInfo
}

func (f *fleet) Sets(cluster.GroupID, uint8) []SetInfo             { return f.sets[:3] }
func (f *fleet) CodedSets(cluster.GroupID, cluster.Code) []SetInfo { return f.sets[3:] }
func (f *fleet) Addr(id cluster.StoreID) (addr string, up bool)    { return f.addr[id], true }
func (f *fleet) members(id cluster.ReplicaSetID) []cluster.StoreID { return f.sets[id-1].Members }
func cpuTime() (t time.Duration) {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkRead reads parts of 1 MiB of blobs of 4 MiB, as a front-end's cache does:
// of three copies, of which half of the blobs have one on this node, and of shards.
// cpu-ms/GB is what all nodes took.
func BenchmarkRead(b *testing.B) {
	const blobs, part = 16, 1 << 20
	f := &fleet{addr: []string{""}}
	var client *blob.Client
	for i := range 6 {
		ep, err := peer.Listen(peer.Config{Self: cluster.NodeID(fmt.Sprint("n", i+1)), Listen: "127.0.0.1:0"})
		if err != nil {
			b.Fatal(err)
		}
		defer ep.Close()
		st, err := segment.Open(b.TempDir(), segment.Options{})
		if err != nil {
			b.Fatal(err)
		}
		defer st.Close()
		srv := blob.NewServer(nil)
		srv.Add(cluster.StoreID(i+1), st)
		ep.Handle(peer.ServiceBlob, srv.Handle)
		f.addr = append(f.addr, ep.Addr().String())
		if i == 0 {
			client = blob.NewClient(blob.OverPeer(ep), srv)
		}
	}
	for i := range 3 {
		m := cluster.StoreID(i)
		f.sets = append(f.sets, SetInfo{ID: cluster.ReplicaSetID(i + 1), Epoch: 1, Copies: 3, Members: []cluster.StoreID{m + 1, m + 2, (m+2)%6 + 1}})
	}
	f.sets[1].Members, f.sets[2].Members = []cluster.StoreID{4, 5, 6}, []cluster.StoreID{5, 1, 3}
	for i := range 6 {
		s := SetInfo{ID: cluster.ReplicaSetID(i + 4), Epoch: 1, Code: code42}
		for j := range 6 {
			s.Members = append(s.Members, cluster.StoreID((i+j)%6+1))
		}
		f.sets = append(f.sets, s)
	}
	p := new(world).placeWith(Config{Map: f, Client: client, Hedge: time.Minute, Timeout: time.Minute})
	next := cluster.BlobID(1 << 32)
	alloc := func() (cluster.BlobID, error) { next++; return next, nil }
	data := make([]byte, cluster.MaxBlob)
	for i := range data {
		data[i] = byte(i * i >> 3)
	}
	for _, form := range []string{"copies=3", "ec=4+2"} {
		var all []Coded
		for range blobs {
			c := Coded{Len: cluster.MaxBlob}
			var pl Placed
			var err error
			if form == "ec=4+2" {
				c.Code = code42
				pl, _, err = p.Place(context.Background(), 1, Options{Code: code42}, alloc, [][]byte{data})
			} else {
				pl, _, err = p.Place(context.Background(), 1, Options{Copies: 3}, alloc, [][]byte{data})
			}
			if err != nil {
				b.Fatal(err)
			}
			c.Blob, c.Members = pl.Blob, f.members(pl.Set)
			all = append(all, c)
		}
		for _, readers := range []int{1, 8} {
			b.Run(fmt.Sprintf("%s/readers=%d", form, readers), func(b *testing.B) {
				b.SetBytes(part)
				b.ReportAllocs()
				var n atomic.Uint32
				read := func(dst []byte) {
					i := n.Add(1)
					if err := p.Fill(context.Background(), 1, all[i/4%blobs], i%4*part, dst); err != nil {
						b.Error(err)
					}
				}
				warm := make([]byte, part)
				for range 12 * blobs {
					read(warm)
				}
				begin := cpuTime()
				b.ResetTimer()
				if readers == 1 {
					for range b.N {
						read(warm)
					}
				} else {
					b.SetParallelism(readers / 2)
					b.RunParallel(func(pb *testing.PB) {
						dst := make([]byte, part)
						for pb.Next() {
							read(dst)
						}
					})
				}
				b.StopTimer()
				b.ReportMetric(float64((cpuTime()-begin).Milliseconds())/(float64(b.N)*part/1e9), "cpu-ms/GB")
			})
		}
	}
}
