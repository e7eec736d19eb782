package monitor

import (
	"encoding/json"
	"fmt"
	"net/url"
	"strconv"
	"strings"
)

// options are the options of a request that exist only in messages. Most of them select the servers
// that must answer.
type options struct {
	Name       string   `json:"server_name"`
	Host       string   `json:"host"`
	Cluster    string   `json:"cluster"`
	ExactMatch bool     `json:"exact_match"` // for the fields above; otherwise a part is enough
	Tags       []string `json:"tags"`
	Domain     string   `json:"domain"`

	Accounts accountList `json:"accounts"` // for StatzRequest
}

// accountList has the names of accounts. In a request for JSZ, the same option is a boolean.
type accountList []string

// UnmarshalJSON reads a list, and ignores other values.
func (l *accountList) UnmarshalJSON(text []byte) error {
	if text[0] != '[' {
		return nil
	}
	return json.Unmarshal(text, (*[]string)(l))
}

// selects reports whether the server must answer. It has no cluster and no tags.
func (o *options) selects(s *Server) bool {
	matches := func(have, want string) bool {
		return want == "" || have == want || !o.ExactMatch && strings.Contains(have, want)
	}
	return matches(s.Name, o.Name) && matches(s.Host, o.Host) && o.Cluster == "" && len(o.Tags) == 0 &&
		(o.Domain == "" || o.Domain == s.Domain)
}

// queryOf converts the options of a request to the query parameters of the HTTP path that gives the
// same answer. payload is a JSON object with the options, or empty. The options that no path has are
// stored in o.
func queryOf(payload string, o *options) (url.Values, error) {
	q := make(url.Values)
	var all map[string]any
	if strings.TrimSpace(payload) == "" {
		return q, nil
	}
	if err := json.Unmarshal([]byte(payload), &all); err != nil {
		return nil, err
	}
	if err := json.Unmarshal([]byte(payload), o); err != nil {
		return nil, err
	}
	for name, value := range all {
		text := fmt.Sprint(value)
		if number, ok := value.(float64); ok {
			text = strconv.FormatFloat(number, 'f', -1, 64)
		}
		switch name {
		case "subscriptions":
			name = "subs"
		case "subscriptions_detail":
			if value != true {
				continue
			}
			name, text = "subs", "detail"
		case "account":
			name = "acc"
		case "include_unused":
			name = "unused"
		case "consumer":
			if _, ok := value.(bool); ok { // for HEALTHZ, it is the name of a consumer
				name = "consumers"
			}
		case "direct_consumer", "leader_only", "stream_leader_only":
			name = strings.ReplaceAll(name, "_", "-")
		case "state": // a number in a message: 0 for open connections, 1 for closed ones, 2 for all
			text = map[string]string{"1": "closed", "2": "all"}[text]
		}
		if q.Get(name) != "detail" { // subscriptions_detail takes precedence over subscriptions
			q.Set(name, text)
		}
	}
	return q, nil
}
