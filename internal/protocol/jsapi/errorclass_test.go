package jsapi

import (
	"slices"
	"testing"
)

func TestTemporaryCodes(t *testing.T) {
	always := []int{10004, 10008, 10009, 10118, 10119, 10158, 10163, 10167, 10210, 10211}
	for _, tc := range []struct {
		status      int
		description string
		more        []int
	}{
		{400, "", nil},
		{503, "maximum messages exceeded", []int{0}},
		{503, "store is closed", []int{0, 10077}},
	} {
		var got []int
		for code := range 1 << 16 {
			if IsTemporary(&Error{Code: tc.status, ErrCode: code, Description: tc.description}) {
				got = append(got, code)
			}
		}
		want := slices.Sorted(slices.Values(slices.Concat(always, tc.more)))
		if !slices.Equal(got, want) {
			t.Errorf("%d %q: the temporary codes are %v, want %v", tc.status, tc.description, got, want)
		}
	}
}

// The codes are those that each release has added to the code that handles a published message: stream.go,
// jetstream_cluster.go and jetstream_batching.go.
func TestEachPublishErrorHasAClass(t *testing.T) {
	for release, codes := range map[string][]int{
		"2.10.27": {10002, 10009, 10023, 10054, 10060, 10070, 10071, 10077, 10097, 10109, 10111},
		"2.11.17": {10158, 10164, 10165, 10166, 10167},
		"2.12.15": {10168, 10169, 10170, 10171, 10172, 10174, 10175, 10176, 10177, 10179, 10185, 10188, 10189, 10190,
			10191, 10192, 10193, 10199, 10200, 10201},
		"2.14.11": {10203, 10205, 10206, 10207, 10208, 10210, 10211, 10212},
		"2.15.2":  {10227},
	} {
		for _, code := range codes {
			if _, ok := errorClasses[code]; !ok {
				t.Errorf("the code %d of nats-server %s has no class", code, release)
			}
		}
	}
}
