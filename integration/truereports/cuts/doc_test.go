//go:build slow

// Package cuts_test cuts the connections of Vigil's clients at random bytes, within frames, in both directions,
// hundreds of times in a row, over sockets to real brokers. It compares the received messages with the published ones,
// and with the losses that the clients reported. The comparison is tested with histories that contain one error each.
//
//	go test -tags slow ./integration/truereports/cuts                    200 cuts of each client
//	VIGIL_TEST=long go test -tags slow ./integration/truereports/cuts    10,000
package cuts_test
