//go:build slow

package compat

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"io"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"vigil/broker"
)

// The responses of a broker's monitoring routes have only keys that are in json.txt.
func TestRoutes(t *testing.T) {
	text, err := os.ReadFile("json.txt")
	if err != nil {
		t.Fatal(err)
	}
	recorded := strings.Split(string(text), "\n")
	b, err := broker.Start(broker.Config{Port: broker.RandomPort, MonitorPort: broker.RandomPort})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = b.Shutdown(t.Context()) }()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	for _, o := range objects {
		route, ok := strings.CutPrefix(o.use, "GET ")
		if !ok {
			continue
		}
		resp, err := client.Get("http://" + b.MonitorAddr().String() + route)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(resp.Body)
		_ = resp.Body.Close()
		var answer map[string]any
		if err != nil || resp.StatusCode != http.StatusOK || json.Unmarshal(body, &answer) != nil {
			t.Errorf("%s: %s, %v, %s", o.use, resp.Status, err, body)
		}
		for key, value := range answer {
			if line := fmt.Sprintf("%s: %s %s", o.use, key, kindOf(value)); value != nil && !slices.Contains(recorded, line) {
				t.Errorf("the broker sends a key that is not in json.txt: %s", line)
			}
		}
	}
}

// objects has every route, and every command with --json.
func TestObjectsAreAll(t *testing.T) {
	known := make(map[string]bool)
	for _, o := range objects {
		known[o.use] = true
	}
	commands, err := os.ReadFile("vigil-lab.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(commands)) {
		if use, ok := strings.CutSuffix(line, " bool\n"); ok && strings.HasSuffix(use, " --json") && !known[use] {
			t.Errorf("%s: add the type that it writes to objects", use)
		}
	}
	p, err := project(t).check("vigil/broker")
	if err != nil {
		t.Fatal(err)
	}
	monitoring := regexp.MustCompile(`^/[a-z]+z( /[a-z]+z)*$`)
	for _, text := range p.texts(func(text string) bool { return monitoring.MatchString(text) }) {
		for route := range strings.FieldsSeq(text) {
			if !known["GET "+route] {
				t.Errorf("GET %s: add the type of its response to objects", route)
			}
		}
	}
}

// texts returns the string literals of a package for which want is true.
func (p *sourcePackage) texts(want func(string) bool) []string {
	var all []string
	for _, file := range p.files {
		ast.Inspect(file, func(n ast.Node) bool {
			if literal, ok := n.(*ast.BasicLit); ok {
				if text, err := strconv.Unquote(literal.Value); err == nil && want(text) {
					all = append(all, text)
				}
			}
			return true
		})
	}
	return all
}
