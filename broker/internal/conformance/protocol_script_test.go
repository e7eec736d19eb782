//go:build slow

package conformance

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"vigil/internal/testenv"
)

// A script is a recorded dialogue between clients and a broker. A file in testdata contains one
// script, or several. Each of several begins with a line "=== " and its title. The first lines of a
// script describe it. Then each line is one step:
//
//	config max_connections 1     a limit of the broker, named as in nats-server
//	conf token: secret           a line of the broker's nats.conf, see TestLogins
//	c1 connects                  the next lines check the INFO; without this line, a
//	                             client connects when it is first used
//	c1> PUB foo 5                sends the line and CRLF
//	c1>> ZZZ                     sends exactly these bytes
//	c1< PONG                     the next line that arrives
//	c1< INFO {"proto":1}         the next line; these keys have these values
//	c1/ MSG foo [12] 1           the next line matches this regular expression
//	c1~ MSG foo 1 1              the next lines marked with ~ arrive in any order
//	c1 closed                    the connection ends
//	reload token: other          the broker reloads with this nats.conf
//	# a comment
//
// In sent and expected text, \r \n \t \xNN and \\ have the same meaning as in Go, and {ab*500} is
// "ab" 500 times. A line that begins with "vigil: " or "stock: " is only for Vigil or only for
// nats-server. At the end of the script, each connected client sends a PING and must get the PONG
// next. So nothing else has arrived.
type script struct {
	name   string
	config limits
	conf   string
	steps  []step
	// single is set if there is one client. Its input may then be sent in one piece.
	single bool
	// reloads is set if the broker reloads its nats.conf. The input must then be sent line by line.
	reloads bool
}

type step struct {
	at     int    // line number in the file
	only   string // "vigil", "stock" or ""
	client string
	verb   string
	text   string
}

var (
	configLine = regexp.MustCompile(`^config (\w+) (\d+)$`)
	stepLine   = regexp.MustCompile(`^(?:(vigil|stock): )?(c\d+)(?: (closed|connects)|(>>|>|<|/|~)(?: (.*))?)$`)
	repeated   = regexp.MustCompile(`\{([^{}]+?)\*(\d+)\}`)
)

// readScripts reads the scripts of a file.
func readScripts(t testing.TB, path string) []*script {
	t.Helper()
	text, err := os.ReadFile(path)
	testenv.Must(t, err)
	scripts, err := parseScripts(strings.TrimSuffix(filepath.Base(path), ".txt"), string(text))
	testenv.Must(t, err)
	return scripts
}

// parseScripts parses the scripts of a file. name is the name of a script without a title.
func parseScripts(name, text string) ([]*script, error) {
	var scripts []*script
	at := 0
	for i, part := range strings.Split("\n"+text, "\n=== ") {
		title, rest, _ := strings.Cut(part, "\n")
		if i > 0 {
			name = title
		}
		s, err := parseScript(rest, at)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		at += 1 + strings.Count(rest, "\n")
		s.name = name
		if len(s.steps) > 0 {
			scripts = append(scripts, s)
		} else if i > 0 || strings.HasPrefix(text, "c") {
			return nil, fmt.Errorf("%s: no steps", name)
		}
	}
	if len(scripts) == 0 {
		return nil, fmt.Errorf("%s: no steps", name)
	}
	return scripts, nil
}

// parseScript parses one script. It begins after line at of the file.
func parseScript(text string, at int) (*script, error) {
	s := &script{config: make(limits)}
	clients := make(map[string]bool)
	for i, line := range strings.Split(text, "\n") {
		if m := configLine.FindStringSubmatch(line); m != nil {
			s.config[m[1]], _ = strconv.Atoi(m[2])
			continue
		}
		if line, ok := strings.CutPrefix(line, "conf "); ok {
			s.conf += line + "\n"
			continue
		}
		if line, ok := strings.CutPrefix(line, "reload "); ok {
			s.steps = append(s.steps, step{at: at + i + 1, verb: "reload", text: line})
			s.reloads = true
			continue
		}
		if m := stepLine.FindStringSubmatch(line); m != nil {
			st := step{at: at + i + 1, only: m[1], client: m[2], verb: m[3] + m[4], text: m[5]}
			if st.verb != "/" {
				var err error
				if st.text, err = unescape(st.text); err != nil {
					return nil, fmt.Errorf("line %d: %w", st.at, err)
				}
			}
			s.steps = append(s.steps, st)
			clients[st.client] = true
			continue
		}
		if len(s.steps) > 0 && line != "" && !strings.HasPrefix(line, "#") {
			return nil, fmt.Errorf("line %d: neither step nor remark: %s", at+i+1, line)
		}
	}
	s.single = len(clients) == 1
	return s, nil
}

// unescape replaces the escape sequences of a script.
func unescape(text string) (string, error) {
	text = repeated.ReplaceAllStringFunc(text, func(r string) string {
		m := repeated.FindStringSubmatch(r)
		n, _ := strconv.Atoi(m[2])
		return strings.Repeat(m[1], n)
	})
	if !strings.Contains(text, `\`) {
		return text, nil
	}
	return strconv.Unquote(`"` + strings.ReplaceAll(text, `"`, `\"`) + `"`)
}

// style is how the input of a client is divided into writes.
type style int

const (
	byLine style = iota
	byByte
	coalesced // in one write: all input up to the next expected line, or the whole input
)

func (s style) String() string { return [...]string{"by line", "by byte", "coalesced"}[s] }

// play runs the script against a broker without other clients.
func (s *script) play(t *testing.T, r *rival, how style) {
	p := &player{t: t, rival: r, how: how, clients: make(map[string]*rawClient)}
	var steps []step
	for _, st := range s.steps {
		if st.only == "" || st.only == r.name {
			steps = append(steps, st)
		}
	}
	if s.single && how == coalesced {
		steps = sendsFirst(steps)
	}
	for len(steps) > 0 {
		n := p.group(steps)
		p.step(steps[:n])
		steps = steps[n:]
	}
	for name, c := range p.clients {
		if !c.ended {
			c.write("PING\r\n")
			c.expect(name+" at the end", "PONG")
		}
		c.Conn.Close()
	}
}

func sendsFirst(steps []step) []step {
	var sends, others []step
	for _, st := range steps {
		switch st.verb {
		case ">", ">>":
			sends = append(sends, st)
		default:
			others = append(others, st)
		}
	}
	if len(others) > 0 && others[0].verb == "connects" {
		return append(append(others[:1:1], sends...), others[1:]...)
	}
	return append(sends, others...)
}

// player runs a script.
type player struct {
	t       *testing.T
	rival   *rival
	how     style
	clients map[string]*rawClient
}

// group returns how many of the first steps belong together.
func (p *player) group(steps []step) int {
	kind := func(st step) string {
		switch {
		case st.verb == "~", p.how == coalesced && st.verb[0] == '>':
			return st.client + st.verb[:1]
		}
		return ""
	}
	n := 1
	for n < len(steps) && kind(steps[0]) != "" && kind(steps[n]) == kind(steps[0]) {
		n++
	}
	return n
}

func (p *player) step(group []step) {
	p.t.Helper()
	first := group[0]
	if first.verb == "reload" {
		p.rival.reload(p.t, first.text)
		return
	}
	at := fmt.Sprintf("line %d, %s", first.at, first.client)
	c := p.clients[first.client]
	if c == nil {
		c = dialRaw(p.t, p.rival.addr)
		c.repeats = p.rival.name == "stock"
		p.clients[first.client] = c
		if first.verb != "connects" {
			c.expectInfo(at, "{}")
		}
	}
	switch first.verb {
	case ">", ">>":
		p.send(c, group)
	case "<":
		if want, ok := strings.CutPrefix(first.text, "INFO "); ok {
			c.expectInfo(at, want)
			return
		}
		c.expect(at, first.text)
	case "/":
		c.expectMatch(at, regexp.MustCompile("^"+first.text+"$"))
	case "~":
		var want []string
		for _, st := range group {
			want = append(want, st.text)
		}
		c.expectUnordered(at, want)
	case "closed":
		c.expectEnd(at)
	}
}

func (p *player) send(c *rawClient, group []step) {
	var text strings.Builder
	for _, st := range group {
		text.WriteString(st.text)
		if st.verb == ">" {
			text.WriteString("\r\n")
		}
	}
	if p.how != byByte {
		c.write(text.String())
		return
	}
	for i := range text.Len() {
		c.write(text.String()[i : i+1])
	}
}

// allScripts returns all scripts in testdata.
func allScripts(t testing.TB) []*script {
	t.Helper()
	return scriptsOf(t, "testdata/*.txt")
}

func scriptsOf(t testing.TB, pattern string) []*script {
	t.Helper()
	paths, err := filepath.Glob(pattern)
	testenv.Must(t, err)
	var all []*script
	for _, path := range paths {
		all = append(all, readScripts(t, path)...)
	}
	if len(all) == 0 {
		t.Fatal("no scripts")
	}
	return all
}
