package conf

import (
	"reflect"
	"testing"

	"vigil/broker/jetstream"
)

// The same accounts have streams as in nats-server with the same file.
func TestAccountsWithStreams(t *testing.T) {
	for text, want := range map[string][]jetstream.Account{
		"": {{Name: "$G"}},
		"accounts {$SYS {users: [{user: a, password: b}]}}":     {{Name: "$G"}},
		"accounts {A {jetstream: enabled}, B {}}":               {{Name: "A"}},
		"accounts {A {jetstream: true}, B {jetstream {}}}":      {{Name: "A"}, {Name: "B"}},
		"accounts {A {jetstream: DISABLED}, B {}}":              nil,
		"accounts {A {jetstream: disabled}, B {}}":              nil,
		"accounts {A {jetstream {max_file: 1GB, max_mem: -1}}}": {{Name: "A", MaxDisk: 1 << 30}},
		"accounts {A {jetstream {streams: 3, consumers: 4}}}":   {{Name: "A", MaxStreams: 3, MaxConsumers: 4}},
	} {
		f, err := Read(write(t, "test.conf", "jetstream {store_dir: x}\n"+text))
		if err != nil {
			t.Errorf("%q: %v", text, err)
			continue
		}
		if got := f.StreamAccounts; !reflect.DeepEqual(got, want) {
			t.Errorf("%q: %+v, want %+v", text, got, want)
		}
	}
}

// In nats-server default_max_consumers: 0 means 1000.
func TestDefaultMaxConsumers(t *testing.T) {
	for value, want := range map[string]int{"0": 1000, "-1": 0, "5": 5} {
		f, err := Read(write(t, "test.conf", "jetstream { store_dir: x, limits { default_max_consumers: "+value+" } }"))
		if err != nil || f.JetStream.Limits.MaxConsumers != want {
			t.Errorf("%s: %+v, %v; want %d", value, f, err, want)
		}
	}
}

// The packaged service and the image set a permanent directory for streams without a store_dir.
func TestDefaultStoreDir(t *testing.T) {
	t.Setenv("VIGIL_STORE_DIR", "/var/lib/vigil")
	for text, want := range map[string]string{
		"jetstream: enabled":        "/var/lib/vigil",
		"jetstream {store_dir: /x}": "/x",
	} {
		f, err := Read(write(t, "test.conf", text))
		if err != nil {
			t.Fatal(err)
		}
		if f.JetStream.Dir != want || len(f.Warnings) > 0 {
			t.Errorf("%s: streams are in %s, warnings %v; want %s", text, f.JetStream.Dir, f.Warnings, want)
		}
	}
}
