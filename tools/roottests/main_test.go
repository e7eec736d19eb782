package main

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func rootTestsOf(t *testing.T, file, source string) ([]string, error) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, file), []byte("package p\n"+source), 0o600); err != nil {
		t.Fatal(err)
	}
	return rootTests(dir)
}

func TestRootTests(t *testing.T) {
	got, err := rootTestsOf(t, "a_test.go", `
		var rounds = roundsFor(faultproxy.CheckDropPackets())
		func (r rig) repeat() { for range rounds {} }
		func TestMain()     { faultproxy.CheckDropPackets() }
		func TestQuick()    { slices.All(nil) }
		func TestLong()     { testenv.NeedLong(t) }
		func TestSubtest()  { t.Run("", func() { testenv.NeedPrivilege(t, err) }) }
		func TestIndirect() { newRig().repeat() }
		func TestRoot()     { testenv.NeedPrivilege(t, err) }
		func FuzzSeeds()    { faultproxy.CheckDropPackets() }`)
	if want := []string{"FuzzSeeds", "TestIndirect", "TestRoot", "TestSubtest"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}

func TestUsesThatCannotBeFollowed(t *testing.T) {
	for file, source := range map[string]string{
		"support.go": `func Start() { testenv.NeedPrivilege(t, err) }`,
		"a_test.go":  `func init() { rounds = roundsFor(faultproxy.CheckDropPackets()) }`,
	} {
		if _, err := rootTestsOf(t, file, source); err == nil {
			t.Errorf("no error for %s", source)
		}
	}
}
