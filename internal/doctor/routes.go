package doctor

//vigil:pure

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// This file compares the routes in the servers' configurations with the routes that are connected. A server does not
// report which route belongs to which address, and may list its own address. The doctor neither resolves nor dials
// the addresses, because its network may differ from that of the servers.

// clusterConfig is the block "cluster" of a server's answer to varz.
type clusterConfig struct {
	Name   string   `json:"name"`
	Host   string   `json:"addr"` // on which the server listens for routes, such as 0.0.0.0
	Port   int      `json:"cluster_port"`
	Routes []string `json:"urls"` // HOST:PORT
}

// missingServers describes the configured routes that lead to no running server, and then the missingLinks.
func (s *Snapshot) missingServers() (texts []string) {
	listedBy := make(map[string][]*Server) // by address
	for i := range s.Servers {
		server := &s.Servers[i]
		if !server.answeredRoutez {
			continue
		}
		for _, address := range server.config.Routes {
			address = strings.Replace(strings.ToLower(address), "localhost:", "127.0.0.1:", 1)
			listedBy[address] = append(listedBy[address], server)
		}
	}
	owners := make(map[string]string)      // by address: the ID of its server, "" if unknown
	recognized := make(map[[2]string]bool) // a server, and a server whose address it lists
	for address, servers := range listedBy {
		owners[address] = s.ownerOf(address)
		for _, server := range servers {
			recognized[[2]string{server.ID, owners[address]}] = true
		}
	}
	var unclear []string                // addresses that may belong to a running server
	candidates := make(map[string]bool) // the IDs of these servers
	for _, address := range slices.Sorted(maps.Keys(listedBy)) {
		if owners[address] != "" {
			continue
		}
		servers := listedBy[address]
		ids := slices.DeleteFunc(servers[0].possibleOwners(address), func(id string) bool {
			return slices.ContainsFunc(servers, func(server *Server) bool {
				return recognized[[2]string{server.ID, id}] || !slices.Contains(server.possibleOwners(address), id)
			})
		})
		if len(ids) == 0 {
			texts = append(texts, fmt.Sprintf("the server at %s is missing from the cluster: it is in the routes of %s, but is not connected",
				printableUpTo(address, maxLabel), servers[0].label()))
			continue
		}
		unclear = append(unclear, printableUpTo(address, maxLabel))
		for _, id := range ids {
			candidates[id] = true
		}
	}
	if len(unclear) > len(candidates) {
		texts = append(texts, fmt.Sprintf("a server is missing from the cluster: the routes have the addresses %s, but only %d of these can be connected",
			listNames(unclear), len(candidates)))
	}
	return append(texts, s.missingLinks()...)
}

// ownerOf returns the ID of the running server that has this address for routes, or "" if it is unknown.
func (s *Snapshot) ownerOf(address string) string {
	host, port := splitAddress(address)
	firstLabel, _, _ := strings.Cut(host, ".") // nats-0.nats.svc is probably the server nats-0
	for i := range s.Servers {
		server := &s.Servers[i]
		hasHost := host == server.config.Host || host == server.monitorHost || strings.EqualFold(firstLabel, server.Name)
		if hasHost && port == server.config.Port {
			return server.ID
		}
		for _, peer := range server.Peers {
			// If the peer has dialed, Port is not the port on which it listens.
			listensOnPort := peer.Port == port || slices.ContainsFunc(s.Servers, func(other Server) bool { return other.ID == peer.ID && other.config.Port == port })
			if peer.IP == host && listensOnPort {
				return peer.ID
			}
		}
	}
	return ""
}

// possibleOwners returns the IDs of the running servers to which an address in the routes of s may belong.
func (s *Server) possibleOwners(address string) (ids []string) {
	for _, peer := range s.Peers {
		if peer.IsConfigured {
			ids = append(ids, peer.ID)
		}
	}
	host, port := splitAddress(address)
	ip, err := netip.ParseAddr(host)
	ownIP, ownErr := netip.ParseAddr(s.config.Host)
	listensElsewhere := err == nil && ownErr == nil && !ownIP.IsUnspecified() && ownIP != ip
	if port == s.config.Port && !listensElsewhere {
		ids = append(ids, s.ID)
	}
	return ids
}

// splitAddress splits HOST:PORT. Without a port, it returns nats-server's default for routes.
func splitAddress(address string) (host string, port int) {
	host, port = address, 6222
	if before, digits, ok := strings.CutLast(address, ":"); ok {
		if number, err := strconv.Atoi(digits); err == nil {
			host, port = before, number
		}
	}
	return strings.Trim(host, "[]"), port
}
