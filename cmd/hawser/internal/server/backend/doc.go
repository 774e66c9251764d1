// Package backend executes the requests of the admin API on a running node.
//
// Backend has one method for each call in api.Endpoints, in files named for the feature.
// A method validates its request, resolves paths at a read index (Lookup), and then commits
// a command or calls a component of the node. Long operations only start a job, which
// continues on the volume's leader. Errors are shown to the operator, and name a remedy
// where there is one.
package backend
