package main

import (
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func readText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return strings.ReplaceAll(string(text), "\r\n", "\n")
}

// BuildKit and --build-arg set TARGETARCH. Docker's older builder leaves it empty.
func TestImageGetsItsProgram(t *testing.T) {
	text := readText(t, "Dockerfile")
	if !strings.Contains(text, "\nARG TARGETARCH\n") {
		t.Error("want ARG TARGETARCH without a default, which would override BuildKit's value")
	}
	source := regexp.MustCompile(`(?m)^COPY (\S+) /usr/bin/vigil$`).FindStringSubmatch(text)
	if source == nil {
		t.Fatal("no COPY of the program")
	}
	for arch, want := range map[string]string{"": "linux_amd64/vigil", "amd64": "linux_amd64/vigil", "arm64": "linux_arm64/vigil"} {
		got := os.Expand(source[1], func(variable string) string {
			name, fallback, _ := strings.Cut(variable, ":-")
			return cmp.Or(map[string]string{"TARGETARCH": arch}[name], fallback)
		})
		if got != want {
			t.Errorf("with TARGETARCH=%s, the image gets %s, want %s", arch, got, want)
		}
	}
	if !strings.Contains(readText(t, "../docs/install.md"), "--build-arg TARGETARCH=arm64") {
		t.Error("the manual does not name the --build-arg for arm64")
	}
}

// Debian 12's Docker has no BuildKit.
func TestDockerfilesNeedNoBuildKit(t *testing.T) {
	onlyBuildKit := regexp.MustCompile(`(?m)^# *syntax=|^(RUN|COPY|ADD) .*<<|^RUN --|^(COPY|ADD) .*--(chmod|link|parents|exclude|checksum)|` +
		`\$\{?(TARGET|BUILD)(PLATFORM|OS|ARCH|VARIANT)([^:]|$)`)
	examples, err := filepath.Glob("../examples/*/Dockerfile")
	if err != nil || len(examples) == 0 {
		t.Fatalf("found no examples: %v", err)
	}
	for _, path := range append(examples, "Dockerfile") {
		if found := onlyBuildKit.FindString(readText(t, path)); found != "" {
			t.Errorf("%s needs BuildKit for %q", path, found)
		}
	}
}
