package main

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// valuesOf returns the words after a prefix, from all lines that begin with it.
func valuesOf(text, prefix string) (values []string) {
	for _, found := range regexp.MustCompile(`(?m)^`+regexp.QuoteMeta(prefix)+`(.*)$`).FindAllStringSubmatch(text, -1) {
		values = append(values, strings.Fields(found[1])...)
	}
	return values
}

func TestImageKeepsStreamsInAVolume(t *testing.T) {
	text := readText(t, "Dockerfile")
	store, volumes := valuesOf(text, "ENV VIGIL_STORE_DIR="), valuesOf(text, "VOLUME ")
	if len(store) != 1 || !slices.Contains(volumes, store[0]) {
		t.Errorf("streams are in %v, but the volumes are %v", store, volumes)
	}
}

// DynamicUser gives the service its own /tmp and /var/tmp, and each restart empties them.
func TestServiceStoresNothingInTmp(t *testing.T) {
	text := readText(t, "vigil.service")
	for _, dir := range []string{"/tmp", "/var/tmp"} {
		if !slices.Contains(valuesOf(text, "ReadOnlyPaths="), dir) {
			t.Errorf("the service can have a store_dir in %s", dir)
		}
	}
	store, state := valuesOf(text, "Environment=VIGIL_STORE_DIR="), valuesOf(text, "StateDirectory=")
	if len(store) != 1 || len(state) != 1 || store[0] != "/var/lib/"+state[0] {
		t.Errorf("streams are in %v, but systemd keeps %v in /var/lib", store, state)
	}
}
