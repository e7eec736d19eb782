package natstest

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

// The keys of a configuration file, in all of nats-server's spellings.
var (
	// outsideKeys name something outside of the test. For example, the test's server must not join the
	// production cluster, and this machine does not have its certificates.
	outsideKeys = []string{
		"listen", "host", "net", "port", "client_advertise", "proxy_protocol",
		"http", "https", "http_port", "monitor_port", "https_port", "http_base_path", "prof_port", "prof_block_rate",
		"cluster", "gateway", "leaf", "leafnodes", "websocket", "ws", "mqtt",
		"tls", "allow_non_tls", "ocsp", "ocsp_cache", "resolver_tls",
		"store_dir", "storedir", "pidfile", "pid_file", "ports_file_dir",
		"logfile", "log_file", "logfile_size_limit", "log_size_limit", "logfile_max_num", "log_max_num", "syslog", "remote_syslog",
	}
	// outsideJetStreamKeys are such keys in the block jetstream: its directory, the encryption of its files,
	// and its place among other servers.
	outsideJetStreamKeys = []string{
		"store", "store_dir", "storedir",
		"key", "ek", "encryption_key", "prev_key", "prev_ek", "prev_encryption_key", "cipher", "tpm",
		"extension_hint", "unique_tag",
	}
	// nameKeys only describe the server, often with variables of its machine.
	nameKeys     = []string{"server_name", "server_tags", "server_metadata"}
	loginKeys    = []string{"authorization", "accounts"}
	operatorKeys = []string{"operator", "operators", "root", "roots", "root_operator", "root_operators"}
	resolverKeys = []string{"resolver", "account_resolver", "accounts_resolver"}
)

// readFile returns the options of a configuration file, without anything that it names outside of the
// test. It removes that before nats-server sees the file, because nats-server opens certificates and
// creates directories while it reads one. dir is a directory of the test.
func readFile(file, dir string) (*server.Options, error) {
	work, err := os.MkdirTemp(dir, "conf")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(work) // the copies have the passwords
	entries, originals, err := parseFile(file, filepath.Join(work, "copies"))
	if err != nil {
		return nil, err
	}
	isolate(entries)
	if err := isolateResolver(entries, filepath.Join(dir, "accounts")); err != nil {
		return nil, err
	}
	w := confWriter{originals: originals, place: file}
	w.writeEntries(entries)
	text, err := w.text()
	if err != nil {
		return nil, err
	}
	isolated := filepath.Join(work, "isolated.conf")
	if err := os.WriteFile(isolated, text, 0o600); err != nil {
		return nil, err
	}
	o, err := server.ProcessConfigFile(isolated)
	if err != nil {
		return nil, w.withOriginalPlaces(err, isolated)
	}
	o.ConfigFile = ""
	return o, nil
}

// isolate removes the entries that name something outside of the test.
func isolate(entries map[string]any) {
	for key, v := range entries {
		isAbsent := hasPlaceholder(v) && (isVariable(v) || isOneOf(key, nameKeys))
		switch {
		case isOneOf(key, loginKeys) && isBlock(v): // not to be dropped, even if an ignored block uses it as a variable
			entries[key] = unwrap(v)
		case isAbsent || isOneOf(key, outsideKeys):
			delete(entries, key)
		}
	}
	entries["port"] = server.RANDOM_PORT // writeEntries needs an entry that is not a variable
	for key, v := range entries {
		if block, ok := unwrap(v).(map[string]any); ok && strings.EqualFold(key, "jetstream") {
			maps.DeleteFunc(block, func(key string, _ any) bool { return isOneOf(key, outsideJetStreamKeys) })
		}
	}
}

// isolateResolver keeps the server from looking for the accounts of an operator outside of the test. A
// resolver with a directory gets dir, with copies of its accounts. Any other one knows only the accounts
// of resolver_preload.
func isolateResolver(entries map[string]any, dir string) error {
	needsResolver := false // an operator's JWT can name a URL, too
	var block map[string]any
	for key, v := range entries {
		needsResolver = needsResolver || isOneOf(key, operatorKeys) || isOneOf(key, resolverKeys)
		if isOneOf(key, resolverKeys) {
			block, _ = unwrap(v).(map[string]any)
			delete(entries, key)
		}
	}
	if !needsResolver {
		return nil
	}
	original, hasDir := unwrap(block["dir"]).(string)
	if !hasDir {
		entries["resolver"] = "MEMORY"
		return nil
	}
	block["dir"] = dir
	entries["resolver"] = block
	return copyAccounts(original, dir)
}

// copyAccounts copies the JWTs in a resolver's directory, if it exists. After a Restart, the server keeps
// the copies that it has.
func copyAccounts(from, to string) error {
	if err := os.Mkdir(to, 0o700); errors.Is(err, fs.ErrExist) {
		return nil
	} else if err != nil {
		return err
	}
	names, err := fs.Glob(os.DirFS(from), "*.jwt")
	if err != nil {
		return err
	}
	for _, name := range names {
		jwt, err := os.ReadFile(filepath.Join(from, name))
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(to, name), jwt, 0o600); err != nil {
			return err
		}
	}
	return nil
}

func isBlock(v any) bool {
	_, ok := unwrap(v).(map[string]any)
	return ok
}

func isOneOf(key string, keys []string) bool { return slices.Contains(keys, strings.ToLower(key)) }
