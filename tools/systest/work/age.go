package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// The files of a site, and what one round of ageing does to them.
const (
	imageBytes = 64 << 20
	siteBlock  = 4 << 10
	siteLogs   = 60

	overwritesPerRound = imageBytes / siteBlock / 50
	appendsPerRound    = 3   // to each log
	spooledPerRound    = 500 // files that are written and removed
	opensPerRound      = 500
	checkpointBytes    = 32 << 20
)

// A site is a volume with a disk image, logs, a spool directory and a file that is opened often.
type site struct {
	ctx         context.Context
	nfs         *client.Client
	root, spool client.FH
}

// atSite runs work in the volume main of a server.
func atSite(addr string, work func(*site) error) (err error) {
	s := &site{ctx: context.Background()}
	if s.nfs, err = client.Dial(s.ctx, addr, client.Options{}); err != nil {
		return err
	}
	if s.root, err = s.nfs.Walk(s.ctx, "main"); err != nil {
		return err
	}
	s.spool, err = s.nfs.Walk(s.ctx, "main/spool")
	if errors.Is(err, proto.ErrNoent) {
		s.spool, err = s.nfs.Mkdir(s.ctx, s.root, "spool", 0o755)
	}
	if err != nil {
		return err
	}
	if err := work(s); err != nil {
		return err
	}
	return s.nfs.Close(s.ctx)
}

func seededBytes(seed, size int) []byte {
	data := make([]byte, size)
	_, _ = io.ReadFull(newContent(seed), data) // never fails
	return data
}

// overwrites returns the blocks that a round writes to the image, and their contents.
func overwrites(round int) (blocks []int, data []byte) {
	blocks = rand.New(rand.NewPCG(1, uint64(round))).Perm(imageBytes / siteBlock)
	return blocks[:overwritesPerRound], seededBytes(-1-round, overwritesPerRound*siteBlock)
}

func imageAfter(rounds int) []byte {
	image := seededBytes(siteLogs, imageBytes)
	for round := range rounds {
		blocks, data := overwrites(round)
		for i, block := range blocks {
			copy(image[block*siteBlock:], data[i*siteBlock:][:siteBlock])
		}
	}
	return image
}

func logAfter(log, rounds int) []byte { return seededBytes(log, rounds*appendsPerRound*siteBlock) }

func logName(log int) string { return fmt.Sprint("log", log) }

// inParallel calls do with each number below n.
func inParallel(n int, do func(int) error) error {
	var group errgroup.Group
	group.SetLimit(16)
	for i := range n {
		group.Go(func() error { return do(i) })
	}
	return group.Wait()
}

// withFile opens or creates a file for the duration of use.
func (s *site) withFile(dir client.FH, name string, use func(*client.File) error) error {
	f, _, err := s.nfs.Open(s.ctx, dir, name, &client.OpenHow{Access: proto.ShareAccessBoth, Create: true, Mode: proto.Unchecked})
	if err != nil {
		return err
	}
	if err := use(f); err != nil {
		return err
	}
	return f.Close(s.ctx)
}

// write needs no COMMIT, because the volume is strict.
func (s *site) write(dir client.FH, name string, offset int, data []byte) error {
	return s.withFile(dir, name, func(f *client.File) error { return f.WriteAll(s.ctx, uint64(offset), data) })
}

func (s *site) writeAndRemove(name string, data []byte) error {
	if err := s.write(s.spool, name, 0, data); err != nil {
		return err
	}
	_, err := s.nfs.Remove(s.ctx, s.spool, name)
	return err
}

func (s *site) openAndLock(int) error {
	owner, first := fmt.Sprint(rand.Uint64()), client.Range{Type: proto.ReadLt, Length: 1}
	return s.withFile(s.root, "shared", func(f *client.File) error {
		if err := f.Lock(s.ctx, owner, first); err != nil {
			return err
		}
		return f.Unlock(s.ctx, owner, first)
	})
}

// populate writes each file sequentially, with the contents that some rounds of ageing would leave.
func (s *site) populate(rounds int) error {
	if err := s.write(s.root, "image", 0, imageAfter(rounds)); err != nil {
		return err
	}
	return inParallel(siteLogs, func(log int) error { return s.write(s.root, logName(log), 0, logAfter(log, rounds)) })
}

// age runs one round. Its parts overlap, so that lasting and short-lived data share blobs and segments.
func (s *site) age(round int) error {
	var parts errgroup.Group
	parts.Go(func() error { return s.overwriteImage(round) })
	parts.Go(func() error { return s.appendToLogs(round) })
	parts.Go(func() error { return inParallel(opensPerRound, s.openAndLock) })
	parts.Go(func() error { return s.writeAndRemove("checkpoint", seededBytes(round, checkpointBytes)) })
	parts.Go(func() error {
		return inParallel(spooledPerRound, func(i int) error { return s.writeAndRemove(fmt.Sprint(round, "-", i), seededBytes(i, siteBlock)) })
	})
	return parts.Wait()
}

func (s *site) overwriteImage(round int) error {
	blocks, data := overwrites(round)
	return s.withFile(s.root, "image", func(f *client.File) error {
		return inParallel(len(blocks), func(i int) error {
			return f.WriteAll(s.ctx, uint64(blocks[i]*siteBlock), data[i*siteBlock:][:siteBlock])
		})
	})
}

func (s *site) appendToLogs(round int) error {
	return inParallel(appendsPerRound*siteLogs, func(i int) error {
		log, offset := i%siteLogs, (round*appendsPerRound+i/siteLogs)*siteBlock
		return s.write(s.root, logName(log), offset, logAfter(log, round+1)[offset:][:siteBlock])
	})
}

func (s *site) verify(name string, want []byte) error {
	f, _, err := s.nfs.Open(s.ctx, s.root, name, nil)
	if err != nil {
		return err
	}
	got, err := f.ReadAll(s.ctx)
	if err != nil {
		return err
	}
	if !bytes.Equal(got, want) {
		return fmt.Errorf("%s has wrong contents", name)
	}
	return f.Close(s.ctx)
}

// measure verifies the files after some rounds, and prints the rates of work on them as JSON.
// Reading the image displaces the logs from a small cache, so each log is read only once after that.
func (s *site) measure(rounds int) error {
	image := imageAfter(rounds)
	var logs [siteLogs][]byte
	for log := range logs {
		logs[log] = logAfter(log, rounds)
	}
	rates := map[string]float64{}
	for _, w := range []struct {
		name         string
		calls, units int // units are for each call
		call         func(int) error
	}{
		{"read the image (MiB)", 3, imageBytes >> 20, func(int) error { return s.verify("image", image) }},
		{"read a log", siteLogs, 1, func(log int) error { return s.verify(logName(log), logs[log]) }},
		{"open, lock, unlock and close", 100, 1, s.openAndLock},
		{"spool a file and list the spool", 100, 1, func(int) error {
			if err := s.writeAndRemove("new", image[:siteBlock]); err != nil {
				return err
			}
			_, err := s.nfs.ReadAllDir(s.ctx, s.spool)
			return err
		}},
	} {
		began := time.Now()
		for i := range w.calls {
			if err := w.call(i); err != nil {
				return fmt.Errorf("%s: %w", w.name, err)
			}
		}
		rates[w.name] = float64(w.calls*w.units) / time.Since(began).Seconds()
	}
	return json.NewEncoder(os.Stdout).Encode(rates)
}
