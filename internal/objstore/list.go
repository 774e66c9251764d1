package objstore

import (
	"context"
	"iter"
)

// MaxPage is the largest number of objects that one List call asks for.
const MaxPage = 1000

// A Position is a place in a listing. The zero value is its start. A position stays valid
// across restarts and on other nodes.
type Position struct {
	// After is the last key that was listed. Without a Token, a server that does not list in
	// byte order may repeat some earlier keys.
	After string
	// Token is the server's own name for the position, if it has one.
	Token string
}

// A Page is a part of a listing.
type Page struct {
	Objects []Info
	More    bool     // Objects is not empty, and others may follow
	Next    Position // after Objects
}

// SortedPage returns the page of a store that lists in byte order and needs no tokens.
func SortedPage(objects []Info, more bool) Page {
	p := Page{Objects: objects, More: more}
	if len(objects) > 0 {
		p.Next.After = objects[len(objects)-1].Key
	}
	return p
}

// Pages iterates over the pages of a listing. It ends at the first error.
func Pages(ctx context.Context, s Store, prefix string, from Position) iter.Seq2[Page, error] {
	return func(yield func(Page, error) bool) {
		for from := from; ; {
			page, err := s.List(ctx, prefix, from, MaxPage)
			if !yield(page, err) || err != nil || !page.More {
				return
			}
			from = page.Next
		}
	}
}

// All iterates over the objects that follow the key after, holding one page at a time. It
// ends at the first error.
func All(ctx context.Context, s Store, prefix, after string) iter.Seq2[Info, error] {
	return func(yield func(Info, error) bool) {
		for page, err := range Pages(ctx, s, prefix, Position{After: after}) {
			if err != nil {
				yield(Info{}, err)
				return
			}
			for _, o := range page.Objects {
				if !yield(o, nil) {
					return
				}
			}
		}
	}
}
