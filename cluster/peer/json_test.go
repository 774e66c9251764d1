package peer

import (
	"context"
	"errors"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

type number struct {
	N int `json:"n"`
}

func serveDouble(ctx context.Context, req *Request) (Reply, error) {
	return req.ServeJSON(ctx, func(_ context.Context, q number) (number, error) {
		switch q.N {
		case -1:
			return q, cluster.ENOSPC
		case -2:
			return q, TextError("refused")
		}
		return number{2 * q.N}, nil
	})
}

func TestJSONCalls(t *testing.T) {
	a, b := listen(t, "a", nil), listen(t, "b", nil)
	b.Handle(ServiceScrub, serveDouble)
	to := Target{Addr: b.Addr().String(), Service: ServiceScrub, Node: "b"}
	if got, err := a.CallJSON[number](t.Context(), to, number{4}); got.N != 8 || err != nil {
		t.Errorf("got %v, %v", got, err)
	}
	for n, want := range map[int]error{-1: cluster.ENOSPC, -2: TextError("refused")} {
		if _, err := a.CallJSON[number](t.Context(), to, number{n}); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	if _, err := a.CallJSON[number](t.Context(), to, "text"); !errors.Is(err, cluster.EINVAL) {
		t.Errorf("a malformed request: %v", err)
	}
	if got, err := a.CallJSON[string](t.Context(), to, number{4}); err == nil {
		t.Errorf("a malformed reply was decoded as %q", got)
	}
	to.Node = "c"
	if _, err := a.CallJSON[number](t.Context(), to, number{4}); err == nil {
		t.Error("a reply from the wrong node was accepted")
	}
}

// Released nodes send and expect exactly these bytes.
func TestJSONOnTheWire(t *testing.T) {
	a, b := listen(t, "a", nil), listen(t, "b", nil)
	b.Handle(ServiceScrub, serveDouble)
	b.Handle(ServiceRemotes, func(ctx context.Context, req *Request) (Reply, error) {
		return req.ServeJSON(ctx, func(context.Context, NoBody) (NoBody, error) { return NoBody{}, nil })
	})
	for _, c := range []struct {
		service             Service
		request, head, body string
	}{
		{ServiceScrub, `{"n":4}`, "", `{"n":8}`}, {ServiceScrub, `{"n":-2}`, "refused", ""}, {ServiceRemotes, "", "", ""},
	} {
		r, err := a.Call(t.Context(), b.Addr().String(), c.service, 0, nil, []byte(c.request))
		if err != nil {
			t.Fatal(err)
		}
		if string(r.Head) != c.head || string(r.Body) != c.body {
			t.Errorf("%q: got the head %q and the body %q", c.request, r.Head, r.Body)
		}
		r.Release()
	}
	received := make(chan string, 1)
	b.HandleGroup(ServiceRepair, 7, func(_ context.Context, req *Request) (Reply, error) {
		received <- string(req.Head) + "|" + string(req.Body)
		return Reply{}, nil
	})
	to := Target{Addr: b.Addr().String(), Service: ServiceRepair, Group: 7, Head: []byte("head")}
	want := func(want string, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		if got := <-received; got != want {
			t.Errorf("sent %q, want %q", got, want)
		}
	}
	_, err := a.CallJSON[NoBody](t.Context(), to, number{4})
	want(`head|{"n":4}`, err)
	_, err = a.CallJSON[NoBody](t.Context(), to, NoBody{})
	want("head|", err)
}
