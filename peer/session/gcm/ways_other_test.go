//go:build !amd64

package gcm

// assemblyWays returns no implementation, because the assembly exists only for amd64.
func assemblyWays() map[string]way { return nil }
