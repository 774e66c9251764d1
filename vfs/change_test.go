package vfs_test

import (
	"sync"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/readlease"
	"github.com/hawserfs/hawser/vfs"
)

// truncatingCreate is a create with O_TRUNC.
var truncatingCreate = vfs.CreateArgs{Type: cluster.TypeRegular, Attr: vfs.SetAttr{Mask: cluster.SetSize}}

// createOnce creates "f", always with the same origin.
func (e *env) createOnce(args vfs.CreateArgs, replay bool) (vfs.Created, error) {
	r := req()
	r.SetOrigin(vfs.Origin{Session: [16]byte{1}, Seq: 1}, replay)
	return e.Create(r, e.root(), "f", args)
}

// TestTruncatingCreateHasScope checks that O_TRUNC does not make the Create of a new file
// delay other reads.
func TestTruncatingCreateHasScope(t *testing.T) {
	e := newEnv(t, strict, nil)
	var scopes []bool
	e.group.faults(func(cmd []byte) fault {
		if env, _, _ := fsm.ParseCommand(cmd); env.Kind == volume.KindCreate {
			var effect readlease.Effect
			scoped := volume.Effect(&effect, cmd) && effect.Names[0].Use == readlease.Adds
			scopes = append(scopes, scoped)
		}
		return none
	})
	made, err := e.createOnce(truncatingCreate, false)
	if !made.Created || err != nil || len(scopes) != 1 || !scopes[0] {
		t.Errorf("got %+v, %v from commands with the scopes %v", made, err, scopes)
	}
}

// TestTruncatingCreateLosesRace lets another front-end create the name first. The request must empty
// that file, and its retransmissions must not do so again.
func TestTruncatingCreateLosesRace(t *testing.T) {
	e := newEnv(t, strict, nil)
	e.before(volume.KindCreate, sync.OnceFunc(func() {
		e.group.do(t, volume.Create{Dir: cluster.RootIno, Name: "f", Type: cluster.TypeRegular, Gen: 1, Attr: vfs.SetAttr{Mask: cluster.SetSize, Size: 10}})
	}))
	made, err := e.createOnce(truncatingCreate, false)
	if made.Created || made.Attr.Size != 0 || err != nil {
		t.Fatalf("got %+v, %v; want the other's file, emptied", made, err)
	}
	e.write(made.File, 0, []byte("later"))
	for _, replay := range []bool{false, true} {
		again, err := e.createOnce(truncatingCreate, replay)
		if again != made || err != nil {
			t.Errorf("replay %v: got %+v, %v; want %+v", replay, again, err, made)
		}
		e.wantContent(made.File, []byte("later"))
	}
}

// TestTruncatingCreateResumes repeats a request whose front-end has died after the guarded step had
// found the name.
func TestTruncatingCreateResumes(t *testing.T) {
	for _, replay := range []bool{false, true} {
		e := newEnv(t, strict, nil)
		f := e.create("f")
		e.write(f, 0, []byte("earlier"))
		guarded := truncatingCreate
		guarded.How = vfs.Guarded
		_, err := e.createOnce(guarded, true) // a replay stores its refusal
		e.wantErrno(err, cluster.EEXIST)
		if done, err := e.Executed(req(), e.root(), vfs.Origin{Session: [16]byte{1}, Seq: 1}); done || err != nil {
			t.Errorf("got %v, %v; a request that has yet to truncate the file must be checked again", done, err)
		}
		made, err := e.createOnce(truncatingCreate, replay)
		if made.File != f || made.Attr.Size != 0 || err != nil {
			t.Errorf("replay %v: got %+v, %v; want the existing file, emptied", replay, made, err)
		}
	}
}

func TestChangesTakeTheTurnsOfTheirUsers(t *testing.T) {
	e := newEnv(t, strict, nil)
	f := e.closeLater()
	e.wantOpenAfterCloses(f, false)
	if _, err := e.Setattr(req(), f, vfs.SetAttr{Mask: cluster.SetMode, Mode: 0o666}, false); err != nil {
		t.Fatal(err)
	}
	if _, err := e.Write(vfs.NewRequest(t.Context(), vfs.Cred{UID: 1001}), f, 0, []byte("x")); err != nil {
		t.Fatal(err)
	}
	job, err := e.Job(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := job.Propose(t.Context(), volume.DequeueCold{}, nil); err != nil {
		t.Fatal(err)
	}
	for kind, want := range map[fsm.Kind]ioqueue.User{
		volume.Create{}.Kind():        ioqueue.Client(0),
		volume.CommitExtents{}.Kind(): ioqueue.Client(1001),
		volume.DropStates{}.Kind():    ioqueue.Anyone,
		volume.DequeueCold{}.Kind():   ioqueue.Background,
	} {
		if got, _ := e.group.users.Load(kind); got != want {
			t.Errorf("command %v was proposed for %v, want %v", kind, got, want)
		}
	}
}
