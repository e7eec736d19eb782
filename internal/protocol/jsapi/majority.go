package jsapi

//vigil:pure

import (
	"encoding/json"
	"time"
)

// IsServedWithin is like IsServed, but the leader of a replicated stream or consumer must also have had messages from a
// majority within d. A leader that was cut off passes IsServed for some seconds, while the others elect a new one.
func IsServedWithin(answer []byte, d time.Duration) bool {
	var info struct {
		Cluster struct {
			Replicas []struct {
				Active time.Duration `json:"active"`
			} `json:"replicas"`
		} `json:"cluster"`
	}
	if !IsServed(answer) || json.Unmarshal(answer, &info) != nil {
		return false
	}
	active := 1 // the leader
	for _, r := range info.Cluster.Replicas {
		if r.Active < d {
			active++
		}
	}
	return 2*active > len(info.Cluster.Replicas)+1
}
