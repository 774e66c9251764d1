package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"os"
	"sync/atomic"
	"syscall"

	"github.com/go-git/go-billy/v5/util"

	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/client/billyfs"
)

// dialAsNobody drops the privileges of the process and connects over TLS.
func dialAsNobody(addr, caFile string) (*billyfs.FS, error) {
	const nobody = 65534
	ca, err := os.ReadFile(caFile)
	if err = errors.Join(err, syscall.Setuid(nobody)); err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	return billyfs.Dial(context.Background(), addr, "/main", billyfs.Options{Client: client.Options{TLS: &tls.Config{RootCAs: roots}}})
}

// billyRounds appends to a locked file, between calls that fail if they execute twice.
func billyRounds(addr, caFile string) error {
	fs, err := dialAsNobody(addr, caFile)
	if err != nil {
		return err
	}
	defer fs.Close()
	log, err := fs.Create("log")
	if err == nil {
		err = log.Lock()
	}
	var stop atomic.Bool
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		stop.Store(true)
	}()
	var want []byte
	for round := 0; err == nil && !stop.Load(); round++ {
		want = fmt.Appendln(want, round)
		_, err = fmt.Fprintln(io.MultiWriter(log, os.Stdout), round)
		err = errors.Join(err, fs.Symlink("log", "a"), fs.Rename("a", "b"), fs.Remove("b"))
	}
	if err != nil {
		return err
	}
	if got, err := util.ReadFile(fs, "log"); err != nil || string(got) != string(want) {
		return fmt.Errorf("got log %q, %v; want %q", got, err, want)
	}
	return errors.Join(log.Unlock(), log.Close())
}
