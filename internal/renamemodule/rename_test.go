package main

import (
	"slices"
	"testing"
)

func TestRenaming(t *testing.T) {
	const there = "example.com/me/beacon"
	directories := []string{"broker", "cmd", "internal", ".ci"}
	for _, tc := range []struct{ name, file, from, text, want string }{
		{"go.mod", "go.mod", "beacon", "module beacon\n\ngo 1.26\n", "module example.com/me/beacon\n\ngo 1.26\n"},
		{"a module within", "tools/go.mod", "beacon", "module beacon/tools\n", "module example.com/me/beacon/tools\n"},
		{"a module that requires it", "a/go.mod", "beacon", "tool beacon/cmd/beacon\nrequire (\n\tbeacon v0.0.0\n\tbeacons v1.0.0\n)\nreplace beacon => ..\n",
			"tool example.com/me/beacon/cmd/beacon\nrequire (\n\texample.com/me/beacon v0.0.0\n\tbeacons v1.0.0\n)\nreplace example.com/me/beacon => ..\n"},
		{"imports, in order", "a.go", "beacon", "package beacon\n\nimport (\n\t\"github.com/a/b\"\n\t\"beacon/broker\"\n)\n",
			"package beacon\n\nimport (\n\t\"example.com/me/beacon/broker\"\n\t\"github.com/a/b\"\n)\n"},
		{"a prefix", "a.go", "beacon", "package a\n\nvar ours = \"beacon/\" + \"beacon\"\n", "package a\n\nvar ours = \"example.com/me/beacon/\" + \"beacon\"\n"},
		{"a page", "a.md", "beacon", "`go doc beacon/broker`, `beacon broker`, cmd/beacon/broker.go, ~/beacon/broker, beacon/brokers, beacon/s, /etc/beacon/cmd\n",
			"`go doc example.com/me/beacon/broker`, `beacon broker`, cmd/beacon/broker.go, ~/beacon/broker, beacon/brokers, beacon/s, /etc/beacon/cmd\n"},
		{"a version", "a.md", "beacon", "go get beacon@v0.1.0, beacon@localhost", "go get example.com/me/beacon@v0.1.0, beacon@localhost"},
		{"a passage", "a.md", "beacon", "1\n<!-- until the module is published: -->\n2\n<!-- after the module is published:\ngo get beacon@v0.1.0\n-->\n3\n",
			"1\ngo get example.com/me/beacon@v0.1.0\n3\n"},
		{"bytes", "a.bin", "beacon", "\x00beacon/broker", "\x00beacon/broker"},
		{"from one host to another", "a.go", "other.org/beacon", "package a\n\nimport _ \"other.org/beacon/broker\" // beacon/broker\n",
			"package a\n\nimport _ \"example.com/me/beacon/broker\" // beacon/broker\n"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			got, err := newRenaming(tc.from, there, directories).apply(tc.file, []byte(tc.text))
			if err != nil || string(got) != tc.want {
				t.Errorf("%v\n%q, want\n%q", err, got, tc.want)
			}
		})
	}
}

// The small module has the packages that the guard imports on any system, and no tests.
func TestGuardModule(t *testing.T) {
	var all []file
	for name, text := range map[string]string{
		"guard/a.go":      `package guard; import "beacon/b"`,
		"guard/a_test.go": `package guard; import "beacon/broker"`,
		"b/b_darwin.go":   `package b; import ("errors"; "beacon/c")`,
		"b/below/d.go":    `package below`,
		"c/c.go":          `package c; import "errors"`,
		"broker/e.go":     `package broker`,
		"go.mod":          "module beacon",
		"LICENSE":         "",
	} {
		all = append(all, file{name: name, text: []byte(text)})
	}
	files, err := guardModule(all, "beacon")
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, f := range files {
		names = append(names, f.name)
	}
	if want := []string{"go.mod", "README.md", "LICENSE", "guard/a.go", "b/b_darwin.go", "c/c.go"}; !slices.Equal(names, want) {
		t.Errorf("%q, want %q", names, want)
	}
}
