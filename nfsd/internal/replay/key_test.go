package replay

import (
	"testing"

	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

func TestKeyIgnoresStamp(t *testing.T) {
	key := func(stamp uint32) Key {
		r := oncrpc.Request{XID: 1, Cred: oncrpc.Cred{Flavor: oncrpc.AuthSysF, Sys: &oncrpc.AuthSys{Stamp: stamp}}}
		return KeyOf(&oncrpc.Call{XID: r.XID, Cred: r.Cred, Args: xdr.NewDecoder(r.Marshal())})
	}
	if got, want := key(0x01020304), key(0); got != want {
		t.Errorf("got key %v, want %v", got, want)
	}
}
