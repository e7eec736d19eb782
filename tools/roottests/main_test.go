package main

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func slowTestsOf(t *testing.T, file, source string) ([]string, error) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, file), []byte("package p\n"+source), 0o600); err != nil {
		t.Fatal(err)
	}
	return slowTests(dir)
}

func TestSlowTests(t *testing.T) {
	got, err := slowTestsOf(t, "a_test.go", `
		var rounds = testenv.Pick[int](1, 2, 3)
		func (r rig) repeat() { for range rounds {} }
		func TestMain()     { testenv.All() }
		func TestQuick()    { slices.All(nil) }
		func TestLong()     { testenv.NeedLong(t) }
		func TestSubtest()  { t.Run("", func() { testenv.NeedAll(t) }) }
		func TestIndirect() { newRig().repeat() }
		func TestRoot()     { testenv.NeedPrivilege(t, err) }
		func FuzzSeeds()    { testenv.All() }`)
	if want := []string{"FuzzSeeds", "TestIndirect", "TestRoot", "TestSubtest"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}

func TestUsesThatCannotBeFollowed(t *testing.T) {
	for file, source := range map[string]string{
		"support.go": `func Start() { testenv.NeedAll(t) }`,
		"a_test.go":  `func init() { rounds = testenv.Pick(1, 2, 3) }`,
	} {
		if _, err := slowTestsOf(t, file, source); err == nil {
			t.Errorf("no error for %s", source)
		}
	}
}
