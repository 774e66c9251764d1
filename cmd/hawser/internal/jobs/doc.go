// Package jobs runs a node's background jobs: garbage collection, repair, scrub, packing,
// recoding, snapshots and purge. The algorithms are in the datastore packages.
//
// # Adding a job
//
//  1. Put the work in a package below this one, as a step that is bounded and safe to repeat.
//  2. Describe it with a runner.Job from internal/runner.
//  3. For a job of each volume, pass it to cfg.runOn from a function that Jobs.StartVolume starts.
//     runSnapshots is a short example.
//  4. Return errors from Step instead of logging them. The runner logs them, retries, and reports a health
//     problem after a minute. Wrap an error in runner.Expected if health already reports its cause.
//  5. Add a row to growthTable in package faulttest.
//
// A job that must resume on another node keeps a job record in the volume: write a durable handler, and
// register it with Jobs.Handle.
//
// Stamp deadlines with Volume.Now, and delete only what is due by Volume.ConfirmedTime. Never use the
// machine's clock for either.
//
// A job names, counts and skips an entry that it cannot handle, and says so in its exit status or in health. One that is
// all or nothing names the entry before it changes anything. Add a row to oddJobs in package cli, which checks that.
//
// Use treewalk.Walk to walk a tree, treescan.Scan to read the attributes of a large one, wait.Backoff
// to space retries, twogen.Map for a bounded table of recent entries, and peer.Endpoint.CallJSON to ask another
// node.
package jobs
