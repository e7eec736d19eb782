package doctor

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"vigil/internal/base/errno"
	"vigil/internal/base/units"
)

// maxAnswer is the maximum length of an answer, in bytes.
const maxAnswer = 512 << 20

// QueryMonitoring takes a snapshot from the monitoring URLs of servers, such as http://host:8222. It
// returns an error if none of them answers. previous is an earlier snapshot, or nil.
func QueryMonitoring(ctx context.Context, client *http.Client, urls []string, previous *Snapshot) (*Snapshot, error) {
	snapshot := &Snapshot{At: time.Now(), memory: memory{monitored: make(map[string]string)}}
	if previous != nil {
		maps.Copy(snapshot.memory.monitored, previous.memory.monitored)
	}
	log := snapshot.log()
	servers, failures := make([]*Server, len(urls)), make([]error, len(urls))
	var queries sync.WaitGroup
	for i, base := range urls {
		// Ends when the answer has arrived or ctx is done; QueryMonitoring waits for it below.
		queries.Go(func() {
			servers[i], failures[i] = queryServer(ctx, log.watchQuerier(func(ctx context.Context, r request, answer any) (string, error) {
				return get(ctx, client, base, r.path(), answer)
			}))
		})
	}
	queries.Wait()
	for i, server := range servers {
		if server != nil {
			u, _ := ParseMonitoringURL(urls[i]) // it is valid, because the server has answered
			server.monitorHost = u.Hostname()
			snapshot.memory.monitored[urls[i]] = server.label()
			snapshot.add(*server)
		}
	}
	if len(snapshot.Servers) == 0 {
		return nil, errors.Join(failures...)
	}
	unseen := snapshot.unseenPeers()
	failed := len(slices.DeleteFunc(slices.Clone(failures), func(err error) bool { return err == nil }))
	for i, err := range failures {
		if err == nil {
			continue
		}
		name := snapshot.memory.monitored[urls[i]]
		if u, invalid := ParseMonitoringURL(urls[i]); invalid == nil {
			snapshot.silentServers = append(snapshot.silentServers, cmp.Or(name, printableUpTo(u.Host, maxLabel)))
		}
		switch {
		case name != "":
			err = fmt.Errorf("%w; this is server %s", err, name)
		case len(unseen) == failed: // its peers have its name, until they close their routes
			err = fmt.Errorf("%w; this is probably server %s, to which the cluster still has routes", err, strings.Join(unseen, " or "))
		}
		snapshot.addUnreachable(err)
	}
	if len(unseen) > failed {
		snapshot.addGap(fmt.Sprintf("%s of the cluster: %s", units.Count(len(unseen), "other server"), strings.Join(unseen, ", ")), seeAllServers)
	}
	snapshot.addUnseenClusters()
	return snapshot, nil
}

// path returns the request as the end of a URL. Some options have another name there.
func (r request) path() string {
	query := make(url.Values)
	for name, value := range r.options {
		switch name {
		case "subscriptions_detail":
			query.Set("subs", "detail")
		case "subscriptions":
			query.Set("subs", "true")
		case "state":
			query.Set("state", "any")
		case "consumer":
			query.Set("consumers", "true")
		case "account":
			query.Set("acc", fmt.Sprint(value))
		default:
			query.Set(name, fmt.Sprint(value))
		}
	}
	return r.name + "?" + query.Encode()
}

// ParseMonitoringURL parses the monitoring URL of a server. The default scheme is http.
func ParseMonitoringURL(text string) (*url.URL, error) {
	if !strings.Contains(text, "://") {
		text = "http://" + text
	}
	u, err := url.Parse(text)
	// With a / in the login, a part of the secret would count as the host, and appear in errors.
	if strings.Contains(text, "@") && (err != nil || strings.Contains(u.EscapedPath()+u.RawQuery+u.Fragment, "@")) {
		return nil, errors.New("monitoring: want a URL such as http://user:password@host:8222; in a login, write / as %2F, ? as %3F, # as %23, and % as %25; in a path, write @ as %40")
	}
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return nil, errors.New("monitoring: want a URL such as http://host:8222") // without text, which can contain a password
	}
	return u, nil
}

// errTimeout replaces context.DeadlineExceeded.
var errTimeout = errors.New("no complete answer in time; pass a longer --timeout")

// get requests path below the monitoring URL base, and decodes the JSON into answer. software is the name
// in the HTTP header Server, "" for nats-server.
func get(ctx context.Context, client *http.Client, base, path string, answer any) (software string, err error) {
	u, err := ParseMonitoringURL(base)
	if err != nil {
		return "", err
	}
	redactedURL := redact(*u)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(u.String(), "/")+"/"+path, nil)
	if err != nil {
		return "", fmt.Errorf("monitoring %s: %w", redactedURL, err)
	}
	response, err := client.Do(request)
	if err != nil {
		if failed, ok := errors.AsType[*url.Error](err); ok {
			err = failed.Err // without the URL, which can contain a password
		}
		if errors.Is(err, context.DeadlineExceeded) {
			err = errTimeout
		}
		if errno.IsRefused(err) {
			err = errors.New("connection refused; does the server run, with monitoring turned on (-m 8222)?")
		}
		if strings.Contains(err.Error(), "malformed HTTP") {
			err = errors.New("the answer is not HTTP; this may be the port for clients, and monitoring is usually on port 8222")
		}
		return "", fmt.Errorf("monitoring %s: %w", redactedURL, err)
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusNotFound {
		return response.Header.Get("Server"), fmt.Errorf("monitoring %s: %s: %w", redactedURL, response.Status, errUnsupported)
	}
	if response.StatusCode != http.StatusOK {
		reason, _ := io.ReadAll(io.LimitReader(response.Body, 1024))
		if bytes.Contains(reason, []byte(errTooLong.Error())) {
			return "", fmt.Errorf("monitoring %s: %w", redactedURL, errTooLong)
		}
		if bytes.HasPrefix(reason, []byte("monitoring has no login")) { // Vigil's broker names the line to add
			return "", fmt.Errorf("monitoring %s: %s: %#q", redactedURL, response.Status, bytes.TrimSpace(reason))
		}
		if response.StatusCode == http.StatusUnauthorized || response.StatusCode == http.StatusForbidden {
			return "", fmt.Errorf("monitoring %s: %s: %w", redactedURL, response.Status, errBlocked)
		}
		return "", fmt.Errorf("monitoring %s: %s", redactedURL, response.Status)
	}
	body, err := io.ReadAll(io.LimitReader(response.Body, maxAnswer))
	if errors.Is(err, context.DeadlineExceeded) {
		err = errTimeout
	}
	if err != nil {
		return "", fmt.Errorf("monitoring %s: %w", redactedURL, err)
	}
	if err := json.Unmarshal(body, answer); err != nil {
		return "", fmt.Errorf("monitoring %s: not the answer of a NATS server: %w", redactedURL, err)
	}
	return response.Header.Get("Server"), nil
}

// unseenPeers returns the names of the servers to which routes lead, and which are not in the snapshot.
func (s *Snapshot) unseenPeers() (names []string) {
	known := make(map[string]bool)
	for _, server := range s.Servers {
		known[server.ID] = true
	}
	for _, server := range s.Servers {
		for _, peer := range server.Peers {
			if !known[peer.ID] {
				known[peer.ID] = true
				names = append(names, fmt.Sprintf("%s (%s)", shortServerName(peer.Name), printable(peer.IP)))
			}
		}
	}
	return names
}

// addUnseenClusters records a gap if a gateway leads to a cluster of which the snapshot has no server.
func (s *Snapshot) addUnseenClusters() {
	unseen := make(map[string]bool)
	for _, server := range s.Servers {
		for cluster := range server.gateways {
			unseen[printable(cluster)] = true
		}
	}
	for _, server := range s.Servers {
		delete(unseen, printable(server.cluster))
	}
	if len(unseen) > 0 {
		s.addGap(units.Count(len(unseen), "other cluster")+": "+strings.Join(slices.Sorted(maps.Keys(unseen)), ", "), seeAllServers)
	}
}

// redact returns u without its login. The user's name can be a token, too.
func redact(u url.URL) string {
	if u.User != nil {
		u.User = url.User("xxxxx")
	}
	return u.String()
}
