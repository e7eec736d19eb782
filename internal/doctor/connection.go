package doctor

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"time"
)

// Ask sends a request and returns all replies. It returns none if there are no responders or the
// user has no permission.
type Ask func(ctx context.Context, subject string, data string) [][]byte

// QueryNATS takes a snapshot with NATS requests to the servers. Its contents depend on the user:
//
//   - For a user of the system account, it has all clients of all servers, and the streams that JSZ lists.
//   - For other users, it has only the clients of their own account, and the streams of that account that
//     store subject. If subject is "", it has no streams.
func QueryNATS(ctx context.Context, ask Ask, subject string) *Snapshot {
	s := &Snapshot{At: time.Now(), User: CurrentUser(ctx, ask)}
	streams, inSystemAccount := systemStreams(ctx, ask)
	for _, answer := range askConnz(ctx, ask, 0) {
		server := answer.Data
		for added := true; added && server.hasMore(); {
			added = false
			// Request the next page of this server's connections. All servers answer, but only this server's page
			// is used.
			for _, next := range askConnz(ctx, ask, len(server.Clients)) {
				if !added && next.Server.ID == answer.Server.ID {
					added = server.addPage(next.Data)
				}
			}
		}
		server.ID, server.Name, server.Vigil = answer.Server.ID, answer.Server.Name, answer.Server.Software == vigilSoftware
		server.Streams = streams[server.ID]
		s.add(server)
		if server.Vigil && !inSystemAccount {
			// Earlier versions of Vigil's broker do not answer JSZ, so systemStreams returned false even for a user of
			// the system account. Find out with VARZ: the broker answers it only to these users.
			inSystemAccount = len(ask(ctx, "$SYS.REQ.SERVER.PING.VARZ", "")) > 0
		}
	}
	switch {
	case len(s.Servers) == 0:
		s.Unseen = append(s.Unseen, subscribersUnknown)
	case !inSystemAccount:
		s.Account = globalAccount
		if s.User != nil {
			s.Account = s.User.Account
		}
		s.AskStreams(ctx, ask, subject)
		s.Unseen = append(s.Unseen, "accounts other than "+printable(s.Account)+"; log in as a user of the system account, or pass --monitor http://HOST:8222")
	}
	return s
}

// connzAnswer is a server's answer to CONNZ, the request for its connections.
type connzAnswer struct {
	Server serverInfo `json:"server"`
	Data   Server     `json:"data"`
}

// askConnz requests a page of connections from all servers. offset is the number of connections to skip.
func askConnz(ctx context.Context, ask Ask, offset int) (answers []connzAnswer) {
	// State 2 selects open and closed connections.
	request := fmt.Sprintf(`{"subscriptions_detail":true,"auth":true,"state":2,"limit":%d,"offset":%d}`, maxClients, offset)
	for _, text := range ask(ctx, "$SYS.REQ.SERVER.PING.CONNZ", request) {
		var answer connzAnswer
		if json.Unmarshal(text, &answer) == nil && answer.Server.ID != "" {
			answers = append(answers, answer)
		}
	}
	return answers
}

// CurrentUser returns the user of the connection, nil if the server does not answer.
func CurrentUser(ctx context.Context, ask Ask) *User {
	for _, text := range ask(ctx, "$SYS.REQ.USER.INFO", "") {
		var answer struct {
			Data *User `json:"data"`
		}
		if json.Unmarshal(text, &answer) == nil {
			return answer.Data
		}
	}
	return nil
}

// subscribersUnknown is the text in Snapshot.Unseen if no server lists its clients for this user.
const subscribersUnknown = "the subscribers: this server does not list them for this user; pass --monitor http://HOST:8222, or log in as a user of the system account"

// serverInfo identifies the server that sent an answer.
type serverInfo struct {
	ID       string `json:"id"`
	Name     string `json:"name"`
	Software string `json:"software"` // "" for nats-server
}

// systemStreams returns the streams of each server, by server ID. Only users of the system account get an
// answer, so inSystemAccount is true if a server answered.
func systemStreams(ctx context.Context, ask Ask) (streams map[string][]Stream, inSystemAccount bool) {
	streams = make(map[string][]Stream)
	for _, text := range ask(ctx, "$SYS.REQ.SERVER.PING.JSZ", `{"accounts":true,"streams":true,"consumer":true,"config":true}`) {
		var answer struct {
			Server serverInfo `json:"server"`
			Data   jsz        `json:"data"`
		}
		if json.Unmarshal(text, &answer) == nil && answer.Server.ID != "" {
			inSystemAccount = true
			streams[answer.Server.ID] = answer.Data.all()
		}
	}
	return streams, inSystemAccount
}

// AskStreams adds the streams of the user's account that store subject, unless the snapshot has
// streams already. It is needed if JSZ gave no answer: for a user outside the system account, and with
// earlier versions of Vigil's broker. It does nothing if subject is "".
func (s *Snapshot) AskStreams(ctx context.Context, ask Ask, subject string) {
	hasStreams := slices.ContainsFunc(s.Servers, func(server Server) bool { return len(server.Streams) > 0 })
	if subject != "" && len(s.Servers) > 0 && !hasStreams {
		streams, errorText := ownStreams(ctx, ask, subject, s.Account)
		s.Servers[0].Streams = streams // the choice of server does not matter: checkStreams reads the streams of all servers
		if errorText != "" {
			s.Unseen = append(s.Unseen, "streams: the server answered "+strconv.Quote(errorText)+"; too few servers of its cluster may be running")
		}
	}
}

// codeUnavailable is JetStream's error code "system temporarily unavailable". It means that most of the
// cluster's servers are down.
const codeUnavailable = 10008

// listPage is a page of a list from JetStream's API.
type listPage struct {
	Total     int        `json:"total"`
	Streams   []Stream   `json:"streams"`
	Consumers []Consumer `json:"consumers"`
	Error     struct {
		Code int    `json:"err_code"`
		Text string `json:"description"`
	} `json:"error"`
}

// askList returns all elements of a list. Servers send a list in pages; the function elements returns the
// elements of one page. If JetStream is unavailable, errorText is its error.
func askList[T any](ctx context.Context, ask Ask, api, subject string, elements func(listPage) []T) (all []T, errorText string) {
	for {
		request, err := json.Marshal(struct {
			Offset  int    `json:"offset"`
			Subject string `json:"subject,omitempty"`
		}{len(all), subject})
		if err != nil {
			panic(err) // strings can always be encoded
		}
		var page listPage
		for _, text := range ask(ctx, api, string(request)) {
			_ = json.Unmarshal(text, &page) // an invalid answer has no elements
		}
		if page.Error.Code == codeUnavailable {
			errorText = page.Error.Text
		}
		more := elements(page)
		if all = append(all, more...); len(more) == 0 || len(all) >= page.Total {
			return all, errorText
		}
	}
}

// ownStreams returns the streams of the user's account that store subject. If JetStream is unavailable,
// errorText is its error.
func ownStreams(ctx context.Context, ask Ask, subject, account string) (streams []Stream, errorText string) {
	streams, errorText = askList(ctx, ask, "$JS.API.STREAM.LIST", subject, func(p listPage) []Stream { return p.Streams })
	for i := range streams {
		stream := &streams[i]
		stream.Account = account
		stream.Consumers = consumersOf(ctx, ask, stream.Config.Name)
	}
	return streams, errorText
}

// consumersOf returns all consumers of a stream.
func consumersOf(ctx context.Context, ask Ask, stream string) []Consumer {
	consumers, _ := askList(ctx, ask, "$JS.API.CONSUMER.LIST."+stream, "", func(p listPage) []Consumer { return p.Consumers })
	for i := range consumers {
		// checkConsumer skips a consumer if Cluster names another server as its leader, because only the leader has
		// current data. This answer is always from the leader, so the consumer must not be skipped.
		consumers[i].Cluster = nil
	}
	return consumers
}
