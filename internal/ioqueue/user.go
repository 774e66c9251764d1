package ioqueue

import (
	"context"
	"math"
)

// A User is whom a read is for.
type User struct {
	Client bool   // false for Background
	ID     uint32 // the user id of a client's request
}

// Background is the user of repair, scrubbing and jobs.
var Background User

// Anyone is the user of work that a node does for the clients of any users, such as recording their closes.
var Anyone = Client(math.MaxUint32)

// Client returns the user of a client's request.
func Client(uid uint32) User { return User{Client: true, ID: uid} }

type userKey struct{}

// WithUser returns a context whose reads are for a user.
func WithUser(ctx context.Context, u User) context.Context {
	return context.WithValue(ctx, userKey{}, u)
}

// UserOf returns the user that WithUser has set, or else Background.
func UserOf(ctx context.Context) User {
	u, _ := ctx.Value(userKey{}).(User)
	return u
}
