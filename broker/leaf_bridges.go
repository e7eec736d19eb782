package broker

import "sync"

// A bridge is an import between two accounts that are both connected to one hub. The hub's messages do not return through it.
type bridge struct {
	exporter, importer, subject string
	isService                   bool
}

// bridgeLog logs each bridge once, because a user may expect it to join two accounts of the hub.
type bridgeLog struct {
	mu     sync.Mutex
	logged map[bridge]bool // those of the last call of report
}

// report logs the new bridges. Call it after a connection is ready, and after the rules of accounts have changed.
func (b *bridgeLog) report(ls *leaves) {
	b.mu.Lock()
	defer b.mu.Unlock()
	present := findBridges(ls.allRemotes())
	for found := range present {
		if !b.logged[found] {
			ls.log.Info("the hub's messages do not return through this import: to pass them between its accounts, the hub needs the import itself",
				"account", found.importer, "from", found.exporter, "subject", found.subject, "service", found.isService)
		}
	}
	b.logged = present
}

func findBridges(remotes []*hubDialer) map[bridge]bool {
	type end struct {
		hub     string
		account *accountState
	}
	ends := make(map[end]bool)
	for _, remote := range remotes {
		if lc := remote.hub.Load(); lc != nil {
			ends[end{lc.Hub, lc.account}] = true
		}
	}
	bridges := make(map[bridge]bool)
	for from := range ends {
		for _, l := range from.account.allLinks() {
			switch {
			case !ends[end{from.hub, l.to}]:
			case l.service:
				bridges[bridge{l.to.name, from.account.name, l.pattern, true}] = true
			default:
				bridges[bridge{from.account.name, l.to.name, l.pattern, false}] = true
			}
		}
	}
	return bridges
}
