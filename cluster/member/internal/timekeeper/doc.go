// Package timekeeper keeps the cluster's time, so that nothing is deleted on the word of one clock
// or of a sudden jump.
//
// A node has two times besides its machine's. Both advance with the monotonic clock, which nobody
// can set, and move only towards the time that a majority of the machines' clocks show.
//
//   - Now stamps commands, files and deadlines. While the machine's clock agrees with it, it is
//     that clock. A clock that is behind therefore cannot make new data look old, and one that is
//     ahead cannot end a hold in a state machine, which judges by the stamp of a command.
//   - Confirmed decides what is due for deletion, and is never later than Now.
//
// When a majority of the clocks jump, a time follows once the jump has lasted as long as it is
// large, or for maxWait. Only Now follows a forward jump sooner, because a late stamp deletes nothing
// early. It returns at once if the clocks go back to a time that is not before Confirmed.
//
// A monotonic clock does not survive a restart. A starting node takes both times from a node that
// has them. If all nodes were stopped, Now resumes from their clocks and Confirmed from its
// record, so the outage counts as a forward jump: it cannot be told from one.
//
// # What a site sees
//
// If most clocks jump forward by an hour, new files get the new time within 10 minutes, but automatic
// deletions go by the old time for an hour. If most clocks jump back, timestamps follow within a day.
package timekeeper
