package move

//vigil:pure

import (
	"errors"
	"fmt"

	"vigil/internal/protocol/jsapi"
)

// Account is the response to $JS.API.INFO.
type Account struct {
	Domain string `json:"domain"`
	API    struct {
		Level int `json:"level"`
	} `json:"api"`
	usage
	Tiers map[string]*usage `json:"tiers"` // by replicas, such as R3
}

// usage counts the bytes of all replicas.
type usage struct {
	Memory, Storage int64
	Limits          struct {
		Memory  int64 `json:"max_memory"`
		Storage int64 `json:"max_storage"`
	}
}

// takeSpace adds the bytes that a mirror has yet to copy, or returns an error if they do not fit. A mirror with replicas
// ignores the limit, and all streams of the account then refuse messages. mirror is nil if it does not exist yet.
func (a *Account) takeSpace(origin, mirror *Stream, replicas int) error {
	size := int64(origin.State.Bytes)
	if mirror != nil {
		size, replicas = max(size-int64(mirror.State.Bytes), 0), mirror.Config.Replicas
	}
	u, scale := &a.usage, int64(1)
	if tier := a.Tiers[fmt.Sprint("R", replicas)]; tier != nil { // its limits are for each replica
		u, scale = tier, int64(replicas)
	}
	used, limit := &u.Memory, u.Limits.Memory*scale
	if origin.Config.all["storage"] == jsapi.FileStorage {
		used, limit = &u.Storage, u.Limits.Storage*scale
	}
	*used += size * int64(replicas)
	if limit > 0 && *used >= limit {
		return fmt.Errorf("with %d replicas of this stream, the cluster's account would have %d bytes, but its limit is %d; raise that limit, and run the command again", replicas, *used, limit)
	}
	return nil
}

// minAPILevel is that of nats-server 2.14, the first version that can reset a consumer to a sequence.
const minAPILevel = 4

// CheckAccounts returns an error if the cluster cannot take over the broker's streams. The cluster needs no domain.
func CheckAccounts(broker, cluster Account) error {
	switch {
	case broker.Domain == "":
		return errors.New("the broker has no JetStream domain, so the cluster cannot address its streams; " +
			"add 'domain: vigil' to jetstream { … } in the broker's configuration, and restart the broker")
	case broker.Domain == cluster.Domain:
		return fmt.Errorf("the broker and the cluster have the same JetStream domain, %s; check that --server is the broker and --to the cluster, "+
			"or give the broker another domain and restart it", broker.Domain)
	case cluster.API.Level < minAPILevel:
		return fmt.Errorf("the cluster has the JetStream API level %d, and a move needs %d; upgrade it to nats-server 2.14 or later", cluster.API.Level, minAPILevel)
	}
	return nil
}
