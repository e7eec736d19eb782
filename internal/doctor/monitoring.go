package doctor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	// maxClients is the maximum number of connections that one request to a server asks for.
	maxClients = 1 << 16
	// maxAnswer is the maximum length of an answer, in bytes.
	maxAnswer = 512 << 20
)

// QueryMonitoring takes a snapshot from the monitoring URLs of servers, such as http://host:8222. It
// returns an error if none of them answers.
func QueryMonitoring(ctx context.Context, client *http.Client, urls []string) (*Snapshot, error) {
	snapshot := &Snapshot{At: time.Now()}
	servers, failures := make([]*Server, len(urls)), make([]error, len(urls))
	var queries sync.WaitGroup
	for i, base := range urls {
		// Ends when the answer has arrived or ctx is done; QueryMonitoring waits for it below.
		queries.Go(func() { servers[i], failures[i] = queryServer(ctx, client, base) })
	}
	queries.Wait()
	for i, err := range failures {
		if err != nil {
			snapshot.Unreachable = append(snapshot.Unreachable, err.Error())
		} else {
			snapshot.add(*servers[i])
		}
	}
	if len(snapshot.Servers) == 0 {
		return nil, errors.Join(failures...)
	}
	snapshot.addUnseenServers("pass the monitoring URL of each server: --monitor http://HOST:8222,http://HOST:8222; or leave out --monitor and log in as a user of the system account")
	return snapshot, nil
}

// queryServer queries the monitoring of one server.
func queryServer(ctx context.Context, client *http.Client, base string) (*Server, error) {
	var server Server
	software, err := get(ctx, client, base, connzPage(0), &server)
	if err != nil {
		return nil, err
	}
	for server.hasMore() {
		var next Server
		if _, err := get(ctx, client, base, connzPage(len(server.Clients)), &next); err != nil {
			return nil, err
		}
		if !server.addPage(next) {
			break
		}
	}
	var varz struct {
		Name string `json:"server_name"`
		Statistics
	}
	if _, err := get(ctx, client, base, "varz", &varz); err != nil {
		return nil, err
	}
	var cluster struct {
		Peers []Peer `json:"routes"`
	}
	if _, err := get(ctx, client, base, "routez", &cluster); err != nil {
		return nil, err
	}
	var streams jsz
	// The error is ignored, because earlier versions of Vigil's broker have no jsz. The snapshot then has no streams.
	_, _ = get(ctx, client, base, "jsz?accounts=1&streams=1&consumers=1&config=1", &streams)
	server.Vigil = software == vigilSoftware
	server.Name, server.Peers, server.Streams = varz.Name, cluster.Peers, streams.all()
	server.Statistics = &varz.Statistics
	return &server, nil
}

// connzPage returns the path of the request for a page of connections. offset is the number of connections
// to skip. A server sends several pages if there are many connections or subscriptions.
func connzPage(offset int) string {
	return fmt.Sprintf("connz?subs=detail&auth=1&state=any&limit=%d&offset=%d", maxClients, offset)
}

// hasMore reports whether the server has connections that are not in Clients yet.
func (s *Server) hasMore() bool { return len(s.Clients) > 0 && len(s.Clients) < s.Total }

// addPage adds the connections of the next page. It returns false if s already had all of them.
func (s *Server) addPage(next Server) bool {
	known := make(map[uint64]bool, len(s.Clients))
	for _, c := range s.Clients {
		known[c.CID] = true
	}
	next.Clients = slices.DeleteFunc(next.Clients, func(c Client) bool { return known[c.CID] })
	s.Clients = append(s.Clients, next.Clients...)
	return len(next.Clients) > 0
}

// jsz is the answer to jsz, the monitoring request for JetStream.
type jsz struct {
	Accounts []struct {
		ID      string   `json:"id"`
		Streams []Stream `json:"stream_detail"`
	} `json:"account_details"`
}

// all returns the streams of all accounts, in one list.
func (j *jsz) all() (streams []Stream) {
	for _, account := range j.Accounts {
		for _, stream := range account.Streams {
			stream.Account = account.ID
			streams = append(streams, stream)
		}
	}
	return streams
}

// get requests path below the monitoring URL base, and decodes the JSON into answer. software is the name
// in the HTTP header Server, "" for nats-server.
func get(ctx context.Context, client *http.Client, base, path string, answer any) (software string, err error) {
	if !strings.Contains(base, "://") {
		base = "http://" + base
	}
	u, err := url.Parse(base)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return "", fmt.Errorf("monitoring: want a URL such as http://host:8222")
	}
	redactedURL := u.Redacted()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(base, "/")+"/"+path, nil)
	if err != nil {
		return "", fmt.Errorf("monitoring %s: %w", redactedURL, err)
	}
	response, err := client.Do(request)
	if err != nil {
		if failed, ok := errors.AsType[*url.Error](err); ok {
			err = failed.Err // without the URL, which can contain a password
		}
		if errors.Is(err, syscall.ECONNREFUSED) {
			err = errors.New("connection refused; does the server run, with monitoring turned on (-m 8222)?")
		}
		if strings.Contains(err.Error(), "malformed HTTP") {
			err = errors.New("the answer is not HTTP; this may be the port for clients, and monitoring is usually on port 8222")
		}
		return "", fmt.Errorf("monitoring %s: %w", redactedURL, err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("monitoring %s: %s", redactedURL, response.Status)
	}
	if err := json.NewDecoder(io.LimitReader(response.Body, maxAnswer)).Decode(answer); err != nil {
		return "", fmt.Errorf("monitoring %s: not the answer of a NATS server: %w", redactedURL, err)
	}
	return response.Header.Get("Server"), nil
}

// SnapshotOf returns a snapshot of one server.
func SnapshotOf(server Server) *Snapshot {
	s := &Snapshot{At: server.Now}
	s.add(server)
	return s
}

// add adds a server, unless the snapshot contains it. It leaves out the doctor's own connections.
func (s *Snapshot) add(server Server) {
	if slices.ContainsFunc(s.Servers, func(known Server) bool { return known.ID == server.ID }) {
		return
	}
	server.Clients = slices.DeleteFunc(server.Clients, func(c Client) bool { return c.Name == Name })
	slices.SortFunc(server.Clients, func(a, b Client) int { return cmp.Compare(a.CID, b.CID) })
	// Total also counts the doctor's own connections, which were just removed. So report missing connections
	// only if the server has more than fit into one page.
	if n := len(server.Clients); server.Total > n && server.Total > maxClients {
		s.Unseen = append(s.Unseen, fmt.Sprintf("%d of the %d connections of %s; 'nats server report connections' lists all", server.Total-n, server.Total, printable(server.Name)))
	}
	s.Servers = append(s.Servers, server)
}

// addUnseenServers adds an entry to Unseen if the snapshot lacks servers of the cluster. remedy is
// the advice for the user.
func (s *Snapshot) addUnseenServers(remedy string) {
	known := make(map[string]bool)
	for _, server := range s.Servers {
		known[server.ID] = true
	}
	var names []string
	for _, server := range s.Servers {
		for _, peer := range server.Peers {
			if !known[peer.ID] {
				known[peer.ID] = true
				names = append(names, fmt.Sprintf("%s (%s)", printable(peer.Name), peer.IP))
			}
		}
	}
	if len(names) > 0 {
		s.Unseen = append(s.Unseen, fmt.Sprintf("%s of the cluster: %s; %s", count(len(names), "other server"), strings.Join(names, ", "), remedy))
	}
}
