package armed

import (
	"errors"
	"testing"
	"time"
)

// TestProof repeats one kind of round for longer than Patience. Its failure must show only then,
// and must end with a good round or a new term.
func TestProof(t *testing.T) {
	refused := errors.New("refused")
	pass := func(hadNonce bool, err, confirmed error) func(*Proof, time.Time) {
		return func(p *Proof, now time.Time) {
			p.Begin(now, 1)
			p.End(hadNonce, err)
			p.Confirmed(now, confirmed)
		}
	}
	good := pass(true, nil, nil)
	for _, c := range []struct {
		round func(*Proof, time.Time)
		want  string
	}{
		{good, ""},
		{pass(true, errors.Join(refused, refused), nil), "refused"},
		{pass(false, nil, nil), errNonce.Error()},
		{pass(true, nil, refused), "refused"},
		{func(p *Proof, now time.Time) { p.Begin(now, 1) }, errStuck.Error()},
	} {
		for _, end := range []func(*Proof, time.Time){good, func(p *Proof, now time.Time) { p.Begin(now, 2) }} {
			var p Proof
			now := time.Unix(1, 0)
			for last := now.Add(Patience); !now.After(last); now = now.Add(time.Second) {
				c.round(&p, now)
				if got := p.Failure(now); got != "" {
					t.Errorf("%q is reported early", got)
				}
			}
			if got := p.Failure(now); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
			end(&p, now)
			if got := p.Failure(now); got != "" {
				t.Errorf("%q remains", got)
			}
		}
	}
}
