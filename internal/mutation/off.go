//go:build !mutation

package mutation

// Enabled reports whether tests can switch safety checks off.
const Enabled = false
