// Package problem describes what is wrong with a cluster as typed values.
//
// A component reports a Problem of a Kind. The table in kinds.go gives each kind its
// severity, its remedy and the kinds that can cause it, so that `hawser status`,
// `hawser health`, the metrics and the web page never need to parse a sentence.
//
// # Adding a kind
//
//  1. Declare a Kind in names.go. Scripts match on its value, so that can never change.
//  2. Add its row to the table kinds, with its subject, its meaning and its remedy. A remedy of several
//     steps also needs a runbook, which is a heading in the manual. An outage text makes the kind
//     critical. Then run "make generate", which updates docs/health.md.
//  3. Report it with List.Add in cluster/member/problems.go, or with Status.Report in server/backend.
//     Never append to Status.Problems directly.
//  4. In tests, look for the kind with status.Details.Has, and not for its text.
//
// The metrics, the alert rules and the health hook then cover the kind. Keep counts and times out of its
// subject, which is a label. A new detector also needs a row in server/node/README.md.
package problem
