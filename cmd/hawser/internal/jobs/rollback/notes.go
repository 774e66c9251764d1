package rollback

// # What clients see
//
// Until a rollback has finished, an unfinished file has mode 000, and an entry may be named
// .hawser-rollback-*.
//
// A rollback refuses a standby, a change to a sealed dataset, and a result above an enforced quota.
