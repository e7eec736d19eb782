//go:build slow

// These tests crash the host of vigil broker --wake_file. All packets stay in their own network namespaces.
//
// The clients send no keep-alive probes and no PINGs. So only the broker's prompt can end a stale connection.
package wake_test
