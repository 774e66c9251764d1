package nfs4_test

import (
	"github.com/hawserfs/hawser/nfsd/nfs4"
	"github.com/hawserfs/hawser/nfsd/nfs4/nfs4test"
)

func init() { nfs4.Complete = nfs4test.Complete }
